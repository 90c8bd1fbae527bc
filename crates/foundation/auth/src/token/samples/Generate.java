// Writes the key sets and tokens that issuer_tests.rs validates. The keys are discarded.
//
//   java -cp nimbus-jose-jwt.jar Generate.java > issuers.json

import com.nimbusds.jose.*;
import com.nimbusds.jose.crypto.*;
import com.nimbusds.jose.jwk.*;
import com.nimbusds.jose.jwk.gen.*;
import com.nimbusds.jose.util.JSONObjectUtils;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Signature;
import java.util.*;

public class Generate {
    static final List<String> SAMPLES = new ArrayList<>();
    static final Base64.Encoder URL = Base64.getUrlEncoder().withoutPadding();
    static final Map<String, Object> CLAIMS =
        Map.of("iss", "https://issuer", "aud", "kafka", "sub", "alice", "iat", 1700000000, "exp", 1700003600);

    public static void main(String[] arguments) throws Exception {
        RSAKey rsa = new RSAKeyGenerator(2048).keyID("k").generate();
        Map<String, Object> key = rsa.toPublicJWK().toJSONObject();
        JWSSigner signer = new RSASSASigner(rsa);
        for (String name : List.of("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")) {
            add(name, null, sign(signer, header(name), CLAIMS), key);
        }
        curves();
        vendors(signer, key);
        String token = sign(signer, header("RS256"), CLAIMS);
        byte[] signedModulus = rsa.getModulus().decodeToBigInteger().toByteArray();
        add("modulus with a sign byte", null, token, with(key, "n", URL.encodeToString(signedModulus)));
        add("padded modulus", null, token, with(key, "n", Base64.getUrlEncoder().encodeToString(signedModulus)));
        add("standard Base64", null, token, with(key, "n", Base64.getEncoder().encodeToString(signedModulus)));
        add("exponent of four bytes", null, token, with(key, "e", "AAEAAQ=="));
        add("padded signature", null, token + "==", key);
        RSAKey weak = new RSAKeyGenerator(1024, true).keyID("k").generate();
        add("RSA 1024", "at least 2048 bits", token, weak.toPublicJWK().toJSONObject());
        System.out.println("[\n" + String.join(",\n", SAMPLES) + "\n]");
    }

    static void curves() throws Exception {
        for (var pair : List.of(Map.entry("ES256", Curve.P_256), Map.entry("ES384", Curve.P_384), Map.entry("ES512", Curve.P_521))) {
            int width = (pair.getValue().toECParameterSpec().getOrder().bitLength() + 7) / 8;
            ECKey ec;
            byte[] x;
            do {
                ec = new ECKeyGenerator(pair.getValue()).keyID("k").generate();
                x = ec.getX().decodeToBigInteger().toByteArray();
            } while (x.length == width);
            String token = sign(new ECDSASigner(ec), header(pair.getKey()), CLAIMS);
            Map<String, Object> key = ec.toPublicJWK().toJSONObject();
            add(pair.getKey(), null, token, key);
            add(pair.getKey() + " with x of " + x.length + " bytes", null, token, with(key, "x", URL.encodeToString(x)));
        }
        KeyPair pair = KeyPairGenerator.getInstance("Ed25519").generateKeyPair();
        byte[] encoded = pair.getPublic().getEncoded();
        String x = URL.encodeToString(Arrays.copyOfRange(encoded, encoded.length - 32, encoded.length));
        byte[] signed = new JWSObject(JWSHeader.parse(header("EdDSA")), new Payload(CLAIMS)).getSigningInput();
        Signature signature = Signature.getInstance("Ed25519");
        signature.initSign(pair.getPrivate());
        signature.update(signed);
        String token = new String(signed) + "." + URL.encodeToString(signature.sign());
        add("EdDSA", null, token, Map.of("kty", "OKP", "crv", "Ed25519", "kid", "k", "x", x));
    }

    /** The fields that these products add. Certificates and thumbprints are placeholders. */
    static void vendors(JWSSigner signer, Map<String, Object> key) throws Exception {
        Map<String, Object> header = with(header("RS256"), "typ", "JWT");
        Map<String, Object> certified = with(key, "use", "sig", "x5c", List.of("MIIC+w=="), "x5t", "dGh1bWI");
        Map<String, Object> other = new RSAKeyGenerator(2048).keyID("e").generate().toPublicJWK().toJSONObject();
        Map<String, Object> keycloak = with(CLAIMS, "aud", List.of("account", "kafka"), "scope", "profile email",
            "realm_access", Map.of("roles", List.of("offline_access")));
        add("Keycloak", null, sign(signer, header, keycloak), with(other, "use", "enc", "alg", "RSA-OAEP"),
            Map.of("kty", "EC", "crv", "secp256k1", "x", "AA", "y", "AA"), Map.of("kty", "AKP", "alg", "ML-DSA-44"),
            with(certified, "alg", "RS256", "x5t#S256", "dGh1bWI"));
        Map<String, Object> entra = with(CLAIMS, "nbf", 1700000000, "roles", List.of("Kafka.Read"));
        add("Entra ID v1", null, sign(signer, with(header, "x5t", "dGh1bWI"), with(entra, "ver", "1.0")), other, certified);
        add("Entra ID v2", null, sign(signer, header, with(entra, "ver", "2.0")), other,
            with(certified, "issuer", "https://issuer/{tenantid}/v2.0", "cloud_instance_name", "example"));
        add("Entra ID for Graph", "Microsoft Graph", sign(signer, with(header, "nonce", "n"), entra), with(other, "kid", "k"));
        add("Okta", null, sign(signer, with(header("RS256"), "typ", "application/okta-internal-at+jwt"),
            with(CLAIMS, "ver", 1, "scp", List.of("kafka"))), with(key, "alg", "RS256", "use", "sig"));
        add("AD FS", null, sign(signer, Map.of("alg", "RS256", "x5t", "dGh1bWI"),
            with(CLAIMS, "auth_time", "2023-11-14T22:13:20.000Z")), other, certified);
        add("Spring Authorization Server", null, sign(signer, header("RS256"),
            with(CLAIMS, "scope", List.of("read", "write"), "exp", 1700003600.25)), key);
        add("custom header", null, sign(signer, with(header, "ver", 1, "pi", Map.of("a", true)), CLAIMS), key);
    }

    static Map<String, Object> header(String algorithm) {
        return Map.of("alg", algorithm, "kid", "k");
    }

    static Map<String, Object> with(Map<String, Object> map, Object... pairs) {
        Map<String, Object> copy = new TreeMap<>(map);
        for (int at = 0; at < pairs.length; at += 2) copy.put((String) pairs[at], pairs[at + 1]);
        return copy;
    }

    static String sign(JWSSigner signer, Map<String, Object> header, Map<String, Object> claims) throws Exception {
        JWSObject token = new JWSObject(JWSHeader.parse(header), new Payload(claims));
        token.sign(signer);
        return token.serialize();
    }

    static void add(String name, String error, String token, Object... keys) {
        Map<String, Object> sample = with(Map.of(), "name", name, "token", token, "jwks", Map.of("keys", List.of(keys)));
        if (error != null) sample.put("error", error);
        SAMPLES.add(JSONObjectUtils.toJSONString(sample));
    }
}
