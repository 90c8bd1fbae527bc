//! A working directory with one node's configuration, and the commands that run in it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use needs::ports::free_ports;
use tempfile::TempDir;

pub const FORMAT: &str = "storage format -t JEXY6aqzQY-32P5TStzaFg -c server.properties -s";
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

pub struct TestSite {
    dir: TempDir,
    /// The controller listener, the PLAINTEXT listener, and three for the test.
    pub ports: [u16; 5],
}

/// A running node, killed when dropped.
pub struct Node(Child);

impl TestSite {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), ports: free_ports().expect("free ports") }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("writable");
    }

    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).expect("readable")).into_owned()
    }

    /// Writes `server.properties`. Each of `protocols` becomes a listener of that name, on the next spare port.
    pub fn configure(&self, protocols: &[&str], more: &str) {
        let names = ["CONTROLLER", "PLAINTEXT"].iter().chain(protocols);
        let listeners: Vec<_> =
            names.zip(self.ports).map(|(name, port)| format!("{name}://localhost:{port}")).collect();
        let map: String = protocols.iter().map(|name| format!(",{name}:{name}")).collect();
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\nlog.dirs=data\nhttp.listener=\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers=localhost:{}\nlisteners={}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT{map}\n{more}\n",
            self.ports[0],
            listeners.join(",")
        );
        self.write("server.properties", &text);
    }

    /// The binary with `arguments`, which are separated by spaces. Tools connect to the PLAINTEXT listener by default.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kastle"));
        command.args(arguments.split(' ')).current_dir(self.dir.path());
        command.env_clear().env("KASTLE_BOOTSTRAP_SERVER", format!("localhost:{}", self.ports[1]));
        command
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn succeed(&self, arguments: &str) -> String {
        let (status, text) = run(&mut self.command(arguments), "");
        assert_eq!(status, 0, "{arguments}: {text}");
        text
    }

    /// Runs a tool against the listener `ports[listener]`, with `settings` as its client configuration.
    pub fn client(&self, listener: usize, settings: &str, arguments: &str) -> (i32, String) {
        self.write("client.properties", settings);
        let port = self.ports[listener];
        run(
            &mut self.command(&format!("{arguments} -b localhost:{port} --command-config client.properties")),
            "x\n",
        )
    }

    /// Starts the node and waits until it serves. It logs to `node.log`.
    pub fn start(&self, filter: &str) -> Node {
        let (node, is_serving) =
            self.try_start(self.command("start server.properties").env("KASTLE_LOG", filter));
        assert!(is_serving, "{}", self.read("node.log"));
        node
    }

    /// Runs a node until it serves or exits, and returns whether it serves.
    pub fn try_start(&self, command: &mut Command) -> (Node, bool) {
        let mut node = self.spawn(command);
        let mut lines = BufReader::new(node.0.stdout.take().expect("piped")).lines().map_while(Result::ok);
        (node, lines.any(|line| !line.starts_with("Formatting")))
    }

    /// Starts a node that logs to `node.log`.
    pub fn spawn(&self, command: &mut Command) -> Node {
        let log = File::create(self.path("node.log")).expect("writable");
        Node(command.stdout(Stdio::piped()).stderr(log).spawn().expect("the binary runs"))
    }

    /// Runs `openssl`.
    pub fn openssl(&self, arguments: &str) {
        needs::program("openssl".as_ref(), &["version"], "apt-get install openssl").expect("openssl");
        let (status, text) =
            run(Command::new("openssl").args(arguments.split(' ')).current_dir(self.dir.path()), "");
        assert_eq!(status, 0, "openssl {arguments}: {text}");
    }

    /// Creates a self-signed certificate for `localhost` in `NAME.crt`, its key in `NAME.key`, and both in `NAME.pem`.
    pub fn certificate(&self, name: &str) {
        self.openssl(&format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN={name} \
             -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE -keyout {name}.key -out {name}.crt"
        ));
        let both = self.read(&format!("{name}.key")) + &self.read(&format!("{name}.crt"));
        self.write(&format!("{name}.pem"), &both);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the exit status, and stdout followed by stderr.
pub fn run(command: &mut Command, input: &str) -> (i32, String) {
    let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = spawned.expect("the program runs");
    // A command that fails early does not read its input.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("no signal"), text)
}

/// Client settings for a username and password.
pub fn sasl(protocol: &str, mechanism: &str, user: &str, password: &str) -> String {
    let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
    format!(
        "security.protocol={protocol}\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";\n"
    )
}
