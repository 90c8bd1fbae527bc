// Runs many keytool commands, subject lookups or TLS connections in one JVM, since each start costs about a second.
// Reads one command per line of the file in the first argument, and prints one line for each `subject` and `connect`.

import java.io.FileInputStream;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import javax.net.ssl.*;

public class Jdk {
    public static void main(String[] args) throws Exception {
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String[] words = line.trim().split(" +");
            String[] rest = Arrays.copyOfRange(words, 1, words.length);
            switch (words[0]) {
                case "keytool" -> Class.forName("sun.security.tools.keytool.Main")
                    .getMethod("main", String[].class).invoke(null, (Object) rest);
                case "rekey" -> rekey(rest[0], rest[1], rest[2], rest[3]);
                case "subject" -> System.out.println(subject(rest[0]));
                case "connect" -> System.out.println(connect(Integer.parseInt(rest[0]), rest[1], rest[2], rest[3]));
                case "" -> { }
                default -> throw new IllegalArgumentException(line);
            }
        }
    }

    // Gives a key in PKCS#12 its own password, which the KeyStore API allows and keytool does not.
    static void rekey(String from, String alias, String keyPassword, String to) throws Exception {
        char[] password = "changeit".toCharArray();
        var store = KeyStore.getInstance(new File(from), password);
        var chain = store.getCertificateChain(alias);
        store.setKeyEntry(alias, store.getKey(alias, password), keyPassword.toCharArray(), chain);
        try (var file = Files.newOutputStream(Path.of(to))) {
            store.store(file, password);
        }
    }

    static String subject(String file) throws Exception {
        var certificate = CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(file));
        return ((X509Certificate) certificate).getSubjectX500Principal().getName();
    }

    // Connects with the key manager, trust manager and host name check of a Kafka client, and returns the reply.
    static String connect(int port, String protocol, String keystore, String truststore) throws Exception {
        char[] password = "changeit".toCharArray();
        var keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(KeyStore.getInstance(new File(keystore), password), password);
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(KeyStore.getInstance(new File(truststore), password));
        var context = SSLContext.getInstance(protocol);
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        try (var socket = (SSLSocket) context.getSocketFactory().createSocket("localhost", port)) {
            var parameters = socket.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            socket.setSSLParameters(parameters);
            return new String(socket.getInputStream().readAllBytes());
        } catch (java.io.IOException error) {
            return error.toString();
        }
    }
}
