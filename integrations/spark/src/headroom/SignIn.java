package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.NetworkInterface;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.Base64;
import java.util.Optional;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.spark.SparkConf;

/** Whom an application believes to be an allocator, and how it proves who it is. */
final class SignIn {
    /** The file that {@code headroom ca} prints. */
    private static final String CA = "spark.headroom.ca";
    /** The file that {@code headroom token create} prints. */
    private static final String CREDENTIAL = "spark.headroom.credential";

    private final Optional<Path> ca;
    private final Optional<String> authorization;

    SignIn(SparkConf conf) {
        ca = file(conf, CA, "HEADROOM_CA");
        authorization = file(conf, CREDENTIAL, "HEADROOM_CREDENTIAL").map(SignIn::basic);
    }

    private static Optional<Path> file(SparkConf conf, String setting, String variable) {
        String named = conf.get(setting, System.getenv().getOrDefault(variable, ""));
        return Optional.of(named).filter(name -> !name.isEmpty()).map(Path::of);
    }

    /** The secret as HTTP has it. */
    private static String basic(Path file) {
        try {
            JsonNode credential = SchedulerApi.JSON.readTree(Files.readAllBytes(file));
            String principal = credential.path("principal").asText();
            String secret = credential.path("secret").asText();
            if (secret.isEmpty()) {
                throw new IOException("it has no secret, as `headroom token create` prints it");
            }
            byte[] both = (principal + ":" + secret).getBytes(StandardCharsets.UTF_8);
            return "Basic " + Base64.getEncoder().encodeToString(both);
        } catch (IOException error) {
            throw new IllegalArgumentException(file + ": " + error, error);
        }
    }

    /** Whether allocators without a scheme are asked encrypted. */
    boolean encrypts() {
        return ca.isPresent();
    }

    /** Trusts the certificates of the named file alone, or else those that Java trusts. */
    SSLContext trust() {
        try {
            if (ca.isEmpty()) {
                return SSLContext.getDefault();
            }
            KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
            trusted.load(null, null);
            try (InputStream file = Files.newInputStream(ca.get())) {
                for (Certificate one : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
                    trusted.setCertificateEntry(Integer.toString(trusted.size()), one);
                }
            }
            var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            managers.init(trusted);
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(null, managers.getTrustManagers(), null);
            return context;
        } catch (IOException | GeneralSecurityException error) {
            throw new IllegalArgumentException(ca.map(Path::toString).orElse("Java") + ": " + error, error);
        }
    }

    /** The header that proves who calls. It never goes unencrypted to another machine. */
    Optional<String> authorization(URI to) {
        return authorization.filter(secret -> to.getScheme().equals("https") || isHere(to.getHost()));
    }

    /** Names may lead anywhere, but for {@code localhost}. */
    private static boolean isHere(String host) {
        if (!host.matches("localhost|[0-9.]+|\\[.*]")) {
            return false;
        }
        try {
            InetAddress address = InetAddress.getByName(host);
            return address.isLoopbackAddress() || NetworkInterface.getByInetAddress(address) != null;
        } catch (IOException error) {
            return false;
        }
    }
}
