//! The script commands for the trash. Each changes the metadata, and the next `pass` runs the scan.
//!
//! ```text
//!   trash t         deletes the topic, so that it can be restored
//!   restore t [u]   restores the oldest restorable `t`, optionally as `u`; its ID is the old one with a `+`
//!   purge t         erases the deleted topics with this name
//! ```

use std::sync::Arc;

use crate::groups::cluster::{ClusterView, DeletedTopicState};
use crate::groups::testing::GroupHarness;
use crate::groups::testing::consumer::{id_of, name_of};

impl GroupHarness {
    pub fn change_trash(&mut self, words: &[&str]) {
        let (name, topics) = (words[1], &mut self.topics);
        match words[0] {
            "trash" => {
                let id = topics.topic_id(name).expect("the topic exists");
                topics.delete(name);
                topics.deleted.retain(|topic| topic.2 != DeletedTopicState::RestoredAs(id));
                topics.deleted.push((name.to_owned(), id, DeletedTopicState::Restorable));
            }
            "restore" => {
                let mut restorable =
                    topics.deleted.iter_mut().filter(|it| it.2 == DeletedTopicState::Restorable);
                let deleted = restorable.find(|topic| topic.0 == name).expect("the topic is in the trash");
                let id = id_of(&format!("{}+", name_of(deleted.1)));
                deleted.2 = DeletedTopicState::RestoredAs(id);
                topics.put(words.get(2).unwrap_or(&name), id, &[""]);
            }
            _ => topics.deleted.retain(|topic| topic.0 != name),
        }
        self.shard.set_cluster(Arc::new(self.topics.clone()));
        self.shard.on_trash_changed(self.now());
    }
}
