package apps;

import com.sun.net.httpserver.HttpServer;
import holdfast.App;
import holdfast.Task;
import holdfast.Worker;
import java.io.IOException;
import java.net.InetSocketAddress;

/** The example of docs/guides/workers.md. */
public final class Web {
    private Web() {}

    public static void main(String[] args) throws IOException {
        record Person(String name) {}
        var app = new App();
        app.task(Task.of("greet", Person.class, String.class), (ctx, person) -> "Hello " + person.name());
        Worker worker = app.connect();
        Runtime.getRuntime().addShutdownHook(new Thread(worker::close));

        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(System.getenv("PORT"))), 0);
        server.createContext("/", exchange -> exchange.sendResponseHeaders(worker.isConnected() ? 200 : 503, -1));
        server.start();
    }
}
