//! Config providers.

use kastle_config::{ClientAuth, Layers, describe};

use super::{PROVIDERS, assert_error, load, node, sasl};

const MACHINE: &[(&str, &str)] = &[
    ("A", "one"),
    ("AB", "${env:A}"),
    ("/ok/p", "# comment\nkey = é\\u00e9\nk\\:2=two"),
    ("/ok/rack", "three\n"),
    ("/ok/inner", "-> /ok/rack"),
    ("/ok/outer", "-> /okay/rack"),
    ("/okay/rack", "four"),
];

fn rack(lines: &str, value: &str) -> Result<String, String> {
    let config = node(&format!("{PROVIDERS}{lines}\nbroker.rack={value}"), MACHINE)?;
    Ok(config.rack.expect("a rack"))
}

#[test]
fn placeholders_are_replaced_once() {
    for (value, expected) in [
        ("${env:A}-${env:A}", "one-one"),
        ("${env::A}$${env:AB}", "one$${env:A}"),
        ("${file:/ok/p:key} ${file:/ok/p:k:2}", "éé two"),
        ("${dir:/ok:rack}", "three"),
        ("${other:A}${A}$A${env:A", "${other:A}${A}$A${env:A"),
    ] {
        assert_eq!(rack("", value).as_deref(), Ok(expected));
    }
}

#[test]
fn an_unresolved_placeholder_stops_the_start_unless_its_key_has_no_effect() {
    assert_error(
        rack("", "${env:B}"),
        "f:15: broker.rack=${env:B}: cannot resolve ${env:B}: the environment",
    );
    assert_error(rack("", "${env:/x:A}"), "Path is not supported");
    assert_error(rack("", "${file:/ok/p:none}"), "the file has no such key");
    assert_error(rack("", "${file:/none:key}"), "No such file");
    assert_error(rack("", "${dir:/ok:../okay/rack}"), "the name of a file in the directory");
    assert_error(rack("config.providers=new", "${new:A}"), "config.providers.new.class is not set");
    let custom = "config.providers.env.class=io.strimzi.kafka.KubernetesSecretConfigProvider";
    assert_error(rack(custom, "${env:A}"), "cannot run the Java class io.strimzi");
    rack(&format!("{custom}\nsome.plugin.key=${{env:A}}"), "r").expect("nothing reads that key");
}

#[test]
fn providers_read_only_what_is_allowed() {
    let paths =
        "config.providers.dir.param.allowed.paths=/x, /ok\nconfig.providers.file.param.allowed.paths=/okay";
    assert_eq!(rack(paths, "${dir:/ok:inner}").as_deref(), Ok("three"));
    for value in ["${dir:/okay:rack}", "${dir:/ok/../okay:rack}", "${dir:/ok:outer}", "${file:/ok/p:key}"] {
        assert_error(rack(paths, value), "the path is outside config.providers.");
    }
    assert_error(rack("config.providers.dir.param.allowed.paths=ok", "${dir:/ok:rack}"), "not absolute");
    let pattern = "config.providers.env.param.allowlist.pattern=A|B";
    assert_eq!(rack(pattern, "${env:A}").as_deref(), Ok("one"));
    assert_error(rack(pattern, "${env:AB}"), "does not match config.providers.env.param.allowlist.pattern");
    assert_error(rack(&format!("{pattern})("), "${env:A}"), "not a valid regular expression");
}

#[test]
fn a_broker_file_in_the_layout_of_strimzi_is_valid() {
    let machine = [
        ("CERTS_STORE_PASSWORD", "store-secret"),
        ("/opt/kafka/init/rack.id", "zone-a"),
        ("/opt/kafka/init/external.address", "NODEPORT_DEFAULT_ADDRESS=192.0.2.7\n"),
    ];
    let config = load(include_str!("strimzi.properties"), &machine).expect("valid");
    assert_eq!((config.rack.as_deref(), config.advertised[3].host.as_str()), (Some("zone-a"), "192.0.2.7"));
    let tls = config.security.listeners["TLS-9093"].tls.as_ref().expect("TLS");
    assert_eq!(tls.client_auth, ClientAuth::Required);
    let own = config.security.to_controllers.tls.as_ref().and_then(|tls| tls.keystore.as_ref());
    assert_eq!(own.and_then(|store| store.password.as_ref()).map(|it| it.reveal()), Some("store-secret"));
    assert_eq!(sasl(&config, "PLAIN-9092").mechanisms, [model::Mechanism::ScramSha512]);
    assert_eq!(config.warnings, [""; 0]);
    let described = format!("{:?}", describe::broker(&Layers::from_file(&config.described_file)));
    assert!(described.contains("zone-a") && !described.contains("store-secret"));
}
