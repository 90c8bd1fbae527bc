//! Runs the commands of `docs/operations/kubernetes.md`, from `helm install` to a secured client.

#[path = "../../../kafka/src/page.rs"]
mod commands;

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use kastle_tests_kubernetes::{CHART, Kubernetes, run};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operations/kubernetes.md");

fn yaml_blocks(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix("yaml\n"))
}

#[test]
#[ignore = "needs root, cgroup v1, `tests/kubernetes/kube get` and built packages"]
fn the_commands_of_the_manual_have_the_output_that_it_shows() -> Result<()> {
    let kubernetes = Kubernetes::start()?;
    let (namespace, dir) = (kubernetes.namespace("manual")?, tempfile::tempdir()?);
    let page = fs::read_to_string(PAGE)?;
    for block in yaml_blocks(&page) {
        let Some(file) = block.strip_prefix("# ").and_then(|rest| rest.lines().next()) else { continue };
        let image = concat!("image: kastle:", env!("CARGO_PKG_VERSION"));
        fs::write(dir.path().join(file), block.replace(image, &format!("image: {}", kubernetes.image())))?;
    }
    let check = |step: &commands::Step<'_>, command: &str| {
        let script =
            format!("kubectl() {{ command kubectl --namespace {} \"$@\"; }}; {command}", namespace.name());
        let output = run(kubernetes.command("sh").args(["-c", &script]).current_dir(dir.path()));
        match step.difference(&output?) {
            None => Ok(()),
            Some(difference) => bail!("the page differs from the output:\n{difference}"),
        }
    };
    let steps = commands::steps(&page);
    let (install, others) = steps.split_first().context("the page has no commands")?;
    ensure!(install.command.starts_with("helm install"), "the page starts with {}", install.command);
    // The operator must watch only this test's namespace.
    let helm = |options: &[String]| {
        let command = install.command.replace("deploy/helm/kastle-operator", CHART);
        let command = command.replace("--namespace kastle", &format!("--namespace {}", namespace.name()));
        check(install, &format!("{command} '{}'", options.join("' '")))
    };
    namespace.install_operator_with(&[], Some(helm))?;
    for step in others {
        // A broker may learn of a change later than the one that the operator used, and other tests evict pods.
        match ["kubectl get", "kubectl exec"].iter().any(|read| step.command.contains(read)) {
            true => namespace.wait(&step.command, || check(step, &step.command).map(|()| true))?,
            false => check(step, &step.command).with_context(|| namespace.diagnostics())?,
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs root, cgroup v1 and `tests/kubernetes/kube get`"]
fn the_api_server_accepts_the_partial_specs_of_the_manual() -> Result<()> {
    let namespace = Kubernetes::start()?.namespace("examples")?;
    let page = fs::read_to_string(PAGE)?;
    let specs = yaml_blocks(&page).filter(|block| block.starts_with("spec:")).enumerate();
    let header = "---\napiVersion: kastle.io/v1alpha1\nkind: Kastle";
    let clusters: String =
        specs.map(|(number, spec)| format!("{header}\nmetadata: {{name: a{number}}}\n{spec}")).collect();
    namespace.apply(&clusters).map(drop)
}
