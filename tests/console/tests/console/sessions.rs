//! Tests of sessions, and of credentials in headers.

use anyhow::{Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kastle_console_tests::{ADMIN, Mode, TIMEOUT, TestCluster, secured};
use needs::wait::eventually;
use serde_json::{Value, json};

use crate::raw::{JSON, RawResponse, request};

fn log_in(address: &str, user: &str, password: &str, headers: &[&str]) -> Result<RawResponse> {
    let body = json!({ "method": "password", "user": user, "password": password }).to_string();
    request(address, "POST /api/v1/session", &[headers, &[JSON]].concat(), &body)
}

/// Logs in, and returns the `Cookie` header.
fn session(address: &str, user: &str, password: &str, headers: &[&str]) -> Result<String> {
    eventually(TIMEOUT, || {
        let response = log_in(address, user, password, headers)?;
        ensure!(response.status == 200, "{}", response.text());
        Ok(format!("Cookie: {}", response.header("set-cookie").split(';').next().unwrap_or_default()))
    })
}

fn principal(address: &str, headers: &[&str]) -> Result<Value> {
    Ok(request(address, "GET /api/v1/session", headers, "")?.json()["principal"].take())
}

fn until_logged_out(address: &str, headers: &[&str]) -> Result<()> {
    eventually(TIMEOUT, || {
        // An unknown route shows whether a request passes the login check.
        ensure!(request(address, "GET /api/v1/none", headers, "")?.status == 401, "still logged in");
        Ok(())
    })
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

#[test]
fn a_session_belongs_to_one_node_and_ends_at_logout() -> Result<()> {
    let [first, second] = [1, 2].map(|id| secured().http_address(id));
    let cookie = session(&first, ADMIN.name, ADMIN.password, &[])?;
    let other = session(&second, ADMIN.name, ADMIN.password, &[])?;
    assert_ne!(cookie.split('=').next(), other.split('=').next(), "nodes on one host need different cookies");
    assert_eq!(principal(&second, &[&cookie])?, Value::Null);
    let all = format!("{other}; theme=grün; {}", cookie.trim_start_matches("Cookie: "));
    assert_eq!(principal(&first, &[&all])?, "User:admin");

    let response = request(&first, "DELETE /api/v1/session", &[JSON, &all], "")?;
    assert!(response.status == 204 && response.header("set-cookie").contains("Max-Age=0"), "{response:?}");
    assert_eq!(principal(&first, &[&all])?, Value::Null);
    assert_eq!(principal(&second, &[&all])?, "User:admin");
    Ok(())
}

#[test]
fn the_cookie_is_hidden_from_scripts_and_other_sites() -> Result<()> {
    let address = secured().http_address(1);
    let previous = session(&address, ADMIN.name, ADMIN.password, &[])?;
    for (header, attributes) in [
        (previous.as_str(), "HttpOnly; SameSite=Strict"),
        ("X-Forwarded-Proto: https", "HttpOnly; SameSite=Strict; Secure"),
    ] {
        let response = log_in(&address, ADMIN.name, ADMIN.password, &[header])?;
        assert_eq!(response.header("set-cookie").split_once("; ").map(|it| it.1), Some(attributes));
    }
    assert_eq!(principal(&address, &[&previous])?, Value::Null, "a login replaces the browser's session");
    Ok(())
}

#[test]
fn a_new_password_ends_sessions_and_verified_headers() -> Result<()> {
    let (cluster, user) = (secured(), "sessions-changed");
    let address = cluster.http_address(1);
    cluster.kastle_with_input(&["users", "set", user], "first:ü".as_bytes())?;
    let headers = [session(&address, user, "first:ü", &[])?, basic(user, "first:ü")];
    for header in &headers {
        assert_eq!(principal(&address, &[header])?, "User:sessions-changed");
    }
    cluster.kastle_with_input(&["users", "set", user], b"second")?;
    headers.iter().try_for_each(|header| until_logged_out(&address, &[header]))
}

#[test]
fn wrong_passwords_block_only_that_user() -> Result<()> {
    let address = secured().http_address(3);
    let outcome =
        |headers: &[&str]| request(&address, "GET /api/v1/none", headers, "").map(|it| it.outcome());
    for header in
        ["Authorization: Basic !", "Authorization: Bearer none", &basic("sessions-guessed", "wrong")]
    {
        assert_eq!(outcome(&[header])?, "401 LOGIN_FAILED", "{header}");
    }
    eventually(TIMEOUT, || {
        let outcome = log_in(&address, "sessions-guessed", "wrong", &[])?.outcome();
        ensure!(outcome == "429 TOO_MANY_REQUESTS", "{outcome}");
        Ok(())
    })?;
    assert_eq!(principal(&address, &[&basic(ADMIN.name, ADMIN.password)])?, "User:admin");
    Ok(())
}

#[test]
fn the_monitoring_password_is_no_login_and_a_session_times_out() -> Result<()> {
    // The same name and password as the cluster's super user.
    let users = format!("http.listener.users={}:{}", ADMIN.name, ADMIN.password);
    let cluster = TestCluster::start(Mode::Secured, 1, &[&users, "console.session.timeout.ms=1000"])?;
    let (address, monitor) = (cluster.http_address(1), basic(ADMIN.name, ADMIN.password));
    assert_eq!(request(&address, "GET /api/v1/none", &[&monitor], "")?.outcome(), "401 LOGIN_REQUIRED");
    assert_eq!(log_in(&address, ADMIN.name, ADMIN.password, &[])?.status, 401);
    let cookie = eventually(TIMEOUT, || {
        let cookie = session(&address, ADMIN.name, ADMIN.password, &[&monitor])?;
        ensure!(principal(&address, &[&monitor, &cookie])? == "User:admin", "the session is not valid");
        Ok(cookie)
    })?;
    until_logged_out(&address, &[&monitor, &cookie])
}
