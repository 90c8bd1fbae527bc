//! Creates, alters, pauses, promotes and deletes mirrors.
//!
//! Invariants: a topic becomes writable only if the spec says so, and a failover needs neither the source nor its Secret.

use client::{Result, mirrors};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use mirror::SourceSettings;
use mirror::status::{is_copying, state, topics_with};
use operator_resources::entity::{Entity, Problem};
use operator_resources::mirror::{DesiredState, KastleMirror};
use private_rpc::diagnosis::{MirrorRequest, MirrorResponse, MirrorStatus};
use private_rpc::operations::MirrorAction;
use record_schemas::metadata::MirrorState;

use super::context::api_call;
use super::item::{Item, kafka_problem};
use super::pass::{Reconciled, Target};

/// One mirror during a pass.
struct MirrorPass<'a, 'b> {
    target: &'a mut Target<'b>,
    item: &'a mut Item<KastleMirror>,
}

impl Reconciled for KastleMirror {
    type Observed = ();

    async fn observe(_: &mut Target<'_>) -> Result {
        Ok(())
    }

    async fn apply(target: &mut Target<'_>, (): &mut (), batch: &mut [(Item<Self>, ())]) -> Result {
        // A failover must not wait for another mirror's source.
        batch.sort_by_key(|(item, ())| item.entity.spec.state != DesiredState::FailedOver);
        for (item, ()) in batch {
            let applied = Box::pin(MirrorPass { target, item }.apply()).await;
            applied.unwrap_or_else(|problem| item.fail(problem));
        }
        Ok(())
    }

    async fn clean_up(target: &mut Target<'_>, (): &(), batch: &mut [Item<Self>]) -> Result {
        for item in batch {
            let deleted = Box::pin(MirrorPass { target, item }.delete()).await;
            deleted.unwrap_or_else(|problem| item.fail(problem));
        }
        Ok(())
    }
}

impl MirrorPass<'_, '_> {
    async fn apply(&mut self) -> Result<(), Problem> {
        let (entity, before) = (self.item.entity.clone(), self.status().await?);
        let configured = match &before {
            None if entity.spec.state.is_final() => {
                let message =
                    "spec.state: there is no such mirror; set it to Mirroring, or delete the resource";
                return Err(Problem::error("MirrorNotFound", message));
            }
            Some(it) if it.is_closed || entity.spec.state == DesiredState::FailedOver => Ok(()),
            _ => self.configure(before.as_ref()).await,
        };
        // A mirror can be paused while its source rejects new settings.
        if before.is_none() || entity.spec.state == DesiredState::Promoted {
            configured.clone()?;
        }
        let status = self.set_state().await?;
        configured.and(entity.spec.check(&status))
    }

    async fn delete(&mut self) -> Result<(), Problem> {
        if self.status().await?.is_none() {
            return Ok(());
        }
        let status = self.set_state().await?;
        if let Some(topic) = topics_with(&status, |it| state(it) != MirrorState::Promoted).first() {
            self.item
                .entity
                .spec
                .state
                .is_final()
                .then(|| self.item.entity.spec.check(&status))
                .transpose()?;
            let message = format!(
                "the mirror still copies {topic}; set spec.state to Promoted or FailedOver to complete the deletion, which \
                 keeps the topics"
            );
            return Err(Problem::error("TopicsReadOnly", message));
        }
        self.send((MirrorAction::Delete, "delete"), MirrorRequest::default()).await?;
        self.item.changes.push("deleted the mirror".to_owned());
        Ok(())
    }

    /// Creates the mirror, or changes its options and the settings of its source.
    async fn configure(&mut self, status: Option<&MirrorStatus>) -> Result<(), Problem> {
        let entity = self.item.entity.clone();
        let mut secret = None;
        if let Some(reference) = &entity.spec.source.config_secret {
            let api = Api::<Secret>::namespaced(self.target.context.client.clone(), entity.own_namespace());
            secret = api_call("read the Secret of the source", api.get_opt(&reference.name)).await?;
        }
        let (mut source, version) = entity.spec.source.settings(secret.as_ref())?;
        let servers =
            source.iter().find(|it| it.name == SourceSettings::BOOTSTRAP_SERVERS).map(|it| &it.value);
        if status.is_some_and(|it| Some(&it.bootstrap_servers) == servers)
            && version == self.item.status.details.secret_version
        {
            source.clear();
        }
        let options = entity.spec.changed_options(status.map_or(&[], |it| &it.options));
        let (request, change) = match status {
            None => ((MirrorAction::Create, "create"), "created"),
            Some(_) if source.is_empty() && options.is_empty() => return Ok(()),
            Some(_) => ((MirrorAction::Alter, "change"), "changed"),
        };
        self.send(request, MirrorRequest { source, options, ..MirrorRequest::default() }).await?;
        self.item.status.details.secret_version = version;
        self.item.changes.push(format!("{change} the mirror"));
        Ok(())
    }

    /// Brings the topics into the desired state, and returns the status after that.
    async fn set_state(&mut self) -> Result<MirrorStatus, Problem> {
        let (status, desired) = (self.existing().await?, self.item.entity.spec.state);
        let (other, request, change) = match desired {
            DesiredState::Paused => (MirrorState::Mirroring, (MirrorAction::Pause, "pause"), "paused"),
            _ => (MirrorState::Paused, (MirrorAction::Resume, "resume"), "resumed"),
        };
        let topics = topics_with(&status, |it| state(it) == other);
        if !topics.is_empty() && desired != DesiredState::FailedOver {
            self.send(request, MirrorRequest { topics, ..MirrorRequest::default() }).await?;
            self.item.changes.push(format!("{change} the mirror"));
        }
        if desired.is_final() && (!status.is_closed || status.partitions.iter().any(is_copying)) {
            let (request, change) = match desired {
                DesiredState::Promoted => ((MirrorAction::Promote, "promote"), "promoted"),
                _ => ((MirrorAction::FailOver, "fail over"), "failed over"),
            };
            let response = self.send(request, MirrorRequest::default()).await?;
            if !response.blockers.is_empty() {
                return Err(Problem::in_progress("PromotionBlocked", response.blockers.join("; ")));
            }
            self.item.changes.extend([format!("{change} the mirror")].into_iter().chain(response.notes));
        }
        if self.item.changes.is_empty() { Ok(status) } else { self.existing().await }
    }

    async fn existing(&mut self) -> Result<MirrorStatus, Problem> {
        self.status()
            .await?
            .ok_or_else(|| Problem::transient("Pending", "the broker does not know the mirror yet"))
    }

    async fn status(&mut self) -> Result<Option<MirrorStatus>, Problem> {
        let described = mirrors::describe(self.target.admin, self.item.entity.kafka_name()).await;
        let status = described.map_err(|error| kafka_problem(&error))?.pop();
        status.iter().for_each(|it| self.item.status.details.observe(it));
        Ok(status)
    }

    async fn send(
        &mut self,
        (operation, verb): (MirrorAction, &str),
        request: MirrorRequest,
    ) -> Result<MirrorResponse, Problem> {
        let request = MirrorRequest { name: self.item.entity.kafka_name().to_owned(), ..request };
        let sent = match operation {
            MirrorAction::Promote => mirrors::promote(self.target.admin, &request).await,
            _ => mirrors::change(self.target.admin, operation, &request, &format!("{verb} the mirror")).await,
        };
        sent.map_err(|error| kafka_problem(&error))
    }
}
