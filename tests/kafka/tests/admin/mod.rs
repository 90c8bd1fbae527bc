//! The commands of `docs/operations/admin-commands.md`: their documented output, their errors, and their effects in
//! comparison with those of Kafka's tools.

mod comparison;
mod mistakes;
mod nodes;

use anyhow::Result;
use needs::wait::eventually;

use crate::admin::nodes::WAIT;
use crate::shell::DocShell;

const PAGE: &str = include_str!("../../../../docs/operations/admin-commands.md");

#[test]
fn documented_admin_commands_print_the_documented_output() -> Result<()> {
    let mut shell = DocShell::new()?;
    shell.configure(PAGE, 2)?;
    shell.format(1, "--standalone --release-version 4.3")?;
    shell
        .run_command("kastle topics create orders -p 2 && seq 1000 | kastle produce orders --partition 0")?;
    shell.format(2, "")?;
    eventually(WAIT, || shell.run_command("kastle brokers list | grep -c active | grep 2"))?;
    shell.check(PAGE)
}
