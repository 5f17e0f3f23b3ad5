package holdfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketException;
import java.net.URI;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/** A pod's TCP address. A thread of its own writes, because a reader that waited to write would not notice a silent pod. */
final class RemoteSocket implements Transport.Connection {
    private static final int CONNECT_MS = 10_000;
    private static final int MAX_GREETING = 1000;
    private static final String ACCEPTED = "0 accepted ";

    private final Socket raw = new Socket();
    private final Socket socket;
    private final BlockingQueue<byte[]> output = new LinkedBlockingQueue<>();
    private final Thread writer = new Thread(this::writeQueued, "holdfast-writer");

    RemoteSocket(String address) throws IOException {
        try {
            URI url = URI.create(address);
            raw.connect(new InetSocketAddress(url.getHost(), url.getPort()), CONNECT_MS);
            raw.setTcpNoDelay(true);
            raw.setSoTimeout(CONNECT_MS);
            socket = url.getScheme().equals("tls") ? secure(url) : raw;
            raw.setSoTimeout(authenticate());
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            raw.close();
            throw new IOException(e.getMessage(), e);
        }
        writer.setDaemon(true);
        writer.start();
    }

    static boolean isAddress(String address) {
        return address.startsWith("tcp://") || address.startsWith("tls://");
    }

    private static SSLContext context() throws IOException, GeneralSecurityException {
        String file = System.getenv().getOrDefault("HOLDFAST_WORKER_CA_FILE", "");
        if (file.isEmpty()) {
            return SSLContext.getDefault();
        }
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var input = new FileInputStream(file)) {
            for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(input)) {
                store.setCertificateEntry("ca" + store.size(), certificate);
            }
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    private Socket secure(URI url) throws IOException, GeneralSecurityException {
        var tls = (SSLSocket) context().getSocketFactory().createSocket(raw, url.getHost(), url.getPort(), true);
        var parameters = tls.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        tls.setSSLParameters(parameters);
        tls.startHandshake();
        return tls;
    }

    /** Returns for how many milliseconds the pod may be silent. */
    private int authenticate() throws IOException {
        String token = System.getenv().getOrDefault("HOLDFAST_WORKER_TOKEN", "").strip();
        String body = Json.text(Json.object("token", token, "now_ms", System.currentTimeMillis()));
        var line = new StringBuilder();
        try {
            socket.getOutputStream().write(("0 token " + body + "\n").getBytes(UTF_8));
            var input = socket.getInputStream();
            for (int c = input.read(); c >= ' ' && line.length() < MAX_GREETING; c = input.read()) {
                line.append((char) c);
            }
        } catch (SocketException | SSLException reset) {
            line.setLength(0);
        }
        if (line.indexOf(ACCEPTED) != 0) {
            throw new IOException(
                    "the pod did not accept the connection; check HOLDFAST_WORKER_TOKEN, and tcp:// or tls://");
        }
        return Json.parse(line.substring(ACCEPTED.length())).path("silence_ms").asInt();
    }

    private void writeQueued() {
        try (raw) {
            while (true) {
                socket.getOutputStream().write(output.take());
            }
        } catch (IOException | InterruptedException ended) {
            // The reader reports it.
        }
    }

    @Override
    public int read(byte[] buffer) throws IOException {
        try {
            return socket.getInputStream().read(buffer);
        } catch (IOException e) {
            close();
            throw e;
        }
    }

    @Override
    public void write(byte[] bytes) {
        if (!raw.isClosed()) {
            output.add(bytes);
        }
    }

    @Override
    public void close() throws IOException {
        writer.interrupt();
        raw.close();
    }
}
