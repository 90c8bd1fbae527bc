//! Tests of the API for users, ACLs and quotas, and of the permission check against real requests.

use anyhow::{Result, ensure};
use kastle_console_tests::{Api, RESTRICTED, TIMEOUT, TestCluster, open, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

/// Parses `PERMISSION PRINCIPAL OPERATION TYPE PATTERN NAME HOST`.
pub(crate) fn acl(text: &str) -> Value {
    let keys = ["permission", "principal", "operation", "resource_type", "pattern", "name", "host"];
    keys.into_iter().zip(text.split(' ')).collect()
}

/// Creates a user with these ACLs, and returns the path of its client config.
pub(crate) fn create_user(cluster: &TestCluster, name: &str, acls: &[&str]) -> Result<String> {
    let api = cluster.api()?;
    api.post("users", &json!({ "name": name, "password": "s3cret-pw", "mechanism": "SCRAM-SHA-256" }))?;
    api.post("acls", &json!({ "acls": acls.iter().map(|text| acl(text)).collect::<Value>() }))?;
    let path = cluster.dir().join(format!("{name}.properties"));
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let jaas = format!(r#"{module} required username="{name}" password="s3cret-pw";"#);
    std::fs::write(
        &path,
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n"),
    )?;
    Ok(path.to_string_lossy().into_owned())
}

/// Waits until a GET request returns `expected` at the JSON pointer.
fn await_value(api: &Api, path: &str, pointer: &str, expected: &Value) -> Result<()> {
    eventually(TIMEOUT, || {
        let response = api.get(path)?;
        ensure!(
            response.pointer(pointer) == Some(expected),
            "{path}: expected {expected} at {pointer} in {response}"
        );
        Ok(())
    })
}

/// Sends a GET request until it succeeds.
pub(crate) fn get(api: &Api, path: &str) -> Result<Value> {
    eventually(TIMEOUT, || api.get(path))
}

#[test]
fn the_permission_check_agrees_with_the_brokers() -> Result<()> {
    let (cluster, api) = (secured(), secured().api()?);
    let acls = [
        "Allow can Write Topic Prefixed can-w *",
        "Deny User:* Write Topic Literal can-w-denied *",
        "Allow can All Topic Literal can-remote 10.0.0.0/8",
        "Allow can All Topic Literal can-local 127.0.0.0/8",
        "Allow can Delete Topic Literal can-hidden *",
        "Deny can Describe Topic Literal can-hidden *",
    ];
    let config = create_user(cluster, "can", &acls)?;
    let cases = [
        ("produce", "can-w", "allow"),
        ("describe", "can-w", "allow"),
        ("delete", "can-w", "no_matching_acl"),
        ("produce", "can-w-denied", "deny"),
        ("describe", "can-w-denied", "allow"),
        ("produce", "can-remote", "no_matching_acl"),
        ("produce", "can-local", "allow"),
        ("delete", "can-hidden", "deny"),
        ("describe", "can-none", "no_acl"),
    ];
    for topic in ["can-w", "can-local", "can-w-denied"] {
        eventually(TIMEOUT, || cluster.kastle(&["topics", "create", topic, "--if-not-exists"]))?;
    }
    for (operation, topic, rule) in cases {
        let path = format!("acls/check?principal=can&operation={operation}&name={topic}&host=127.0.0.1");
        await_value(&api, &path, "/checks/0/rule", &json!(rule))?;
        let is_allowed = get(&api, &path)?["verdict"] == "allowed";
        let command = match operation {
            "produce" => vec![operation],
            "describe" => vec!["topics", "offsets"],
            _ => vec!["topics", operation],
        };
        let arguments = [&command[..], &[topic, "--command-config", &config]].concat();
        eventually(TIMEOUT, || {
            let outcome = cluster.kastle_with_input(&arguments, b"record\n");
            let is_denied =
                outcome.as_ref().is_err_and(|error| error.to_string().contains("AUTHORIZATION_FAILED"));
            ensure!(if is_allowed { outcome.is_ok() } else { is_denied }, "{operation} {topic}: {outcome:?}");
            Ok(())
        })?;
    }
    let rule = |query: &str| {
        Ok::<_, anyhow::Error>(get(&api, &format!("acls/check?{query}"))?["checks"][0]["rule"].clone())
    };
    assert_eq!(rule("principal=can&operation=produce&name=can-remote")?, "depends_on_host");
    assert_eq!(rule("principal=admin&operation=produce&name=can-w-denied")?, "super_user");
    let in_group =
        get(&api, "acls/check?principal=can&operation=consume&name=can-local&group=can&host=127.0.0.1")?;
    assert_eq!([&in_group["checks"][0]["verdict"], &in_group["verdict"]], ["allowed", "denied"]);
    Ok(())
}

#[test]
fn a_caller_who_may_not_read_the_super_users_gets_no_guess_and_is_warned_of_a_lockout() -> Result<()> {
    let own = "Allow half Alter Cluster Literal kafka-cluster *";
    create_user(secured(), "half", &[own])?;
    let mut api = Api::new(secured().http_address(1));
    eventually(TIMEOUT, || api.log_in("half", "s3cret-pw"))?;
    await_value(
        &api,
        "acls/check?principal=admin&operation=produce&name=half",
        "/verdict",
        &json!("unknown"),
    )?;
    let row = json!({ "principal": "User:half", "mechanisms": ["SCRAM-SHA-256"], "acl_count": 1, "quota_count": null, "is_super_user": null });
    await_value(&api, "principals?search=User:half", "/items/0", &row)?;
    await_value(&api, "principals", "/notices/0/code", &json!("CLUSTER_AUTHORIZATION_FAILED"))?;
    let preview = api.send("DELETE", "acls", Some(&json!({ "acl": acl(own), "dry_run": true })))?.ok()?;
    assert_eq!(preview["warnings"][0]["code"], "LOCKS_OUT_CALLER");
    assert_eq!(get(&api, "acls?search=User:half")?["total"], 1);
    Ok(())
}

#[test]
fn removing_an_acl_leaves_all_similar_ones() -> Result<()> {
    let api = secured().api()?;
    let target = "Allow User:exact All Group Literal exact 0:0:0:0:0:0:0:1";
    let variants = [
        ("Allow", "Deny"),
        ("All ", "Read "),
        ("Group", "Topic"),
        ("Literal", "Prefixed"),
        ("0:0:0:0:0:0:0:1", "::1"),
    ];
    let mut acls: Vec<Value> = variants.iter().map(|(from, to)| acl(&target.replace(from, to))).collect();
    for principal in ["User:*", "User:exact ", "User:exact"] {
        acls.push(acl(target));
        acls.last_mut().expect("an ACL")["principal"] = json!(principal);
    }
    api.post("acls", &json!({ "acls": acls }))?;
    await_value(&api, "acls?search=exact", "/total", &json!(8))?;
    let remove = |acl: Value| api.send("DELETE", "acls", Some(&json!({ "acl": acl })));
    for (from, to) in
        [("Allow", "Any"), ("All ", "Any "), ("Group", "Any"), ("Literal", "Match"), (" 0:0:0:0:0:0:0:1", "")]
    {
        assert!([400, 422].contains(&remove(acl(&target.replace(from, to)))?.status), "{to}");
    }
    assert_eq!(remove(acl(&target.replace("0:0:0:0:0:0:0:1", "*")))?.status, 404);
    remove(acl(target))?.ok()?;
    await_value(&api, "acls?search=exact", "/total", &json!(7))?;
    assert!(!get(&api, "acls?search=exact")?["items"].as_array().expect("a list").contains(&acl(target)));

    for useless in [
        "Allow exact Read Topic Literal t db.example.com",
        "Allow exact Write Group Literal g *",
        "Allow User: Read Topic Literal t *",
    ] {
        assert_eq!(
            api.send("POST", "acls", Some(&json!({ "acls": [acl(useless)] })))?.status,
            400,
            "{useless}"
        );
    }
    Ok(())
}

#[test]
fn a_user_changes_its_own_password_for_every_mechanism_and_the_password_appears_nowhere() -> Result<()> {
    let (cluster, admin) = (secured(), secured().api()?);
    let (name, first, second) = ("own/pw=a,b", "first-ßecret", "second-ßecret");
    let body = |password: Value| json!({ "name": name, "password": password });
    let mut responses = admin.post("users", &body(json!(first)))?.to_string();
    admin.post(
        "acls",
        &json!({ "acls": [acl(&format!("Allow {name} Alter Cluster Literal kafka-cluster *"))] }),
    )?;
    let describe = format!("principal?name={}", Api::encode(name));
    await_value(&admin, &describe, "/mechanisms", &json!(["SCRAM-SHA-256", "SCRAM-SHA-512"]))?;
    for (password, status) in [(json!(second), 409), (json!(918_273_645), 400), (json!(""), 400)] {
        let response = admin.send("POST", "users", Some(&body(password)))?;
        assert_eq!(response.status, status);
        responses += &response.text;
    }

    let mut api = Api::new(cluster.http_address(1));
    eventually(TIMEOUT, || api.log_in(name, first))?;
    get(&api, "acls")?;
    responses += &api.send("PUT", "users", Some(&body(json!(second))))?.ok()?.to_string();
    let history = format!("history?kind=user&name={}", Api::encode(name));
    await_value(&admin, &history, "/total", &json!(4))?;
    responses += &get(&admin, &history)?.to_string();
    eventually(TIMEOUT, || api.log_in(name, second))?;

    admin.send("DELETE", &format!("users?name={}", Api::encode(name)), None)?.ok()?;
    await_value(&admin, &describe, "/mechanisms", &json!([]))?;
    assert_eq!(admin.send("PUT", "users", Some(&body(json!(first))))?.status, 404);
    responses += &std::fs::read_to_string(cluster.dir().join("audit1.log"))?;
    responses += &cluster.nodes[0].log();
    assert!(!responses.contains("ßecret") && !responses.contains("918273645"));
    Ok(())
}

#[test]
fn a_default_quota_is_distinct_from_the_quota_of_a_name() -> Result<()> {
    let api = open().api()?;
    let (default, named) =
        (json!({ "user": null, "client-id": "q-api" }), json!({ "user": "<default>", "client-id": "q-api" }));
    let set = |entity: &Value, limits: Value| {
        api.send("PUT", "quotas", Some(&json!({ "entity": entity, "limits": limits })))
    };
    set(&default, json!({ "producer_byte_rate": 1_000, "request_percentage": 2.5 }))?.ok()?;
    set(&named, json!({ "producer_byte_rate": 2_000 }))?.ok()?;
    set(&default, json!({ "producer_byte_rate": null }))?.ok()?;
    for invalid in [json!({}), json!({ "producer_byte_rate": -1 }), json!({ "rate": 1 })] {
        assert_eq!(set(&named, invalid)?.status, 400);
    }
    await_value(&api, "principal?name=%3Cdefault%3E", "/quota_count", &json!(1))?;
    api.send("DELETE", "quotas", Some(&json!({ "entity": named })))?.ok()?;
    await_value(
        &api,
        "quotas?search=q-api",
        "/items",
        &json!([{ "entity": default, "limits": { "request_percentage": 2.5 } }]),
    )?;
    assert_eq!(get(&api, "acls")?["has_authorizer"], false);
    assert_eq!(
        get(&api, "acls/check?principal=a&operation=Read&name=t")?["checks"][0]["rule"],
        "no_authorizer"
    );
    Ok(())
}

#[test]
fn a_restricted_user_is_denied_every_route() -> Result<()> {
    let api = secured().api_as(2, RESTRICTED)?;
    let (user, entity) = (json!({ "name": "admin", "password": "x" }), json!({ "user": "reader" }));
    let grant = acl("Allow reader All Cluster Literal kafka-cluster *");
    let reads = [
        "principals",
        "principal?name=admin",
        "acls",
        "quotas",
        "history",
        "acls/check?principal=a&operation=Read&name=t",
    ];
    let changes = [
        ("POST", "users", user.clone()),
        ("PUT", "users", user),
        ("DELETE", "users?name=admin", json!({})),
        ("POST", "acls", json!({ "acls": [grant] })),
        ("DELETE", "acls", json!({ "acl": grant })),
        ("PUT", "quotas", json!({ "entity": entity, "limits": { "producer_byte_rate": 1 } })),
        ("DELETE", "quotas", json!({ "entity": entity })),
    ];
    let reads = reads.into_iter().map(|path| ("GET", path, None));
    for (method, path, body) in
        reads.chain(changes.into_iter().map(|(method, path, body)| (method, path, Some(body))))
    {
        eventually(TIMEOUT, || {
            let response = api.send(method, path, body.as_ref())?;
            ensure!(
                response.error() == (403, "CLUSTER_AUTHORIZATION_FAILED".to_owned()),
                "{method} {path}: {response:?}"
            );
            Ok(())
        })?;
    }
    Ok(())
}
