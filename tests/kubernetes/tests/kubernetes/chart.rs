//! Checks the permissions that the chart grants to the operator and to people.

use anyhow::{Result, ensure};
use kastle_tests_kubernetes::{CHART, Kubernetes, Namespace, run};

/// Whether `user` may do an action such as `get secrets`.
fn is_allowed(namespace: &Namespace, user: &str, action: &str) -> Result<bool> {
    let output =
        namespace.kubectl_command().args(["auth", "can-i", "--as", user]).args(action.split(' ')).output()?;
    let response = String::from_utf8_lossy(&output.stdout);
    ensure!(
        ["yes", "no"].contains(&response.trim()),
        "{action}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(response.trim() == "yes")
}

#[test]
#[ignore = "needs root, cgroup v1 and `tests/kubernetes/kube get`"]
fn the_operator_has_access_only_to_its_kinds_and_namespaces() -> Result<()> {
    let kubernetes = Kubernetes::start()?;
    let (own, other) = (kubernetes.namespace("chart")?, kubernetes.namespace("chart-other")?);
    let user = format!("system:serviceaccount:{}:roles", own.name());
    let helm = |arguments: &[&str]| {
        run(kubernetes.command("helm").args(arguments).args(["--namespace", own.name()]))
    };
    let install = |namespaces: &str| {
        helm(&["upgrade", "--install", "roles", CHART, "--set=crds.install=false,replicas=0", namespaces])
    };
    let check = || {
        install("--set-json=namespaces=[]")?;
        other.wait("access to all namespaces", || is_allowed(&other, &user, "create statefulsets"))?;
        for action in
            ["create pods --subresource=exec", "delete kastles", "create rolebindings", "patch nodes"]
        {
            ensure!(!is_allowed(&own, &user, action)?, "the operator may {action}");
        }
        install(&format!("--set=namespaces={{{}}}", own.name()))?;
        own.wait("access to one namespace", || is_allowed(&own, &user, "get secrets"))?;
        other.wait("no access to other namespaces", || Ok(!is_allowed(&other, &user, "get secrets")?))?;
        ensure!(!is_allowed(&other, &user, "patch kastleusers")?, "the operator may change foreign users");
        ensure!(!is_allowed(&own, &user, "create rolebindings")?, "the operator may create any binding");
        Ok(())
    };
    let result = check();
    result.and(helm(&["uninstall", "roles"]).map(drop))
}

#[test]
#[ignore = "needs root, cgroup v1 and `tests/kubernetes/kube get`"]
fn the_view_and_edit_roles_include_the_resources() -> Result<()> {
    let namespace = Kubernetes::start()?.namespace("people")?;
    for role in ["view", "edit"] {
        namespace.kubectl(&["create", "rolebinding", role, "--clusterrole", role, "--user", role])?;
    }
    namespace.wait("the view role", || is_allowed(&namespace, "view", "list kastles"))?;
    namespace.wait("the edit role", || is_allowed(&namespace, "edit", "create kastles"))?;
    ensure!(!is_allowed(&namespace, "view", "patch kastles")?, "a viewer may change a cluster");
    ensure!(
        !is_allowed(&namespace, "edit", "patch kastles --subresource=status")?,
        "an editor may write the status"
    );
    Ok(())
}
