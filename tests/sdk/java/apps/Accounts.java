package apps;

import holdfast.App;
import holdfast.FailException;
import holdfast.Task;
import holdfast.client.Client;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;

/** apps/accounts.py in Java. With a key as its argument, it is the client. */
public final class Accounts {
    record Entry(String account, int cents) {}

    static final Task<Entry, Integer> ACCOUNT =
            Task.of("account", Entry.class, Integer.class).keyBy("/account").entity(100);

    private Accounts() {}

    static void check(Entry entry) {
        if (Files.exists(Path.of(System.getenv("D"), entry.account() + ".down"))) {
            throw new FailException("unavailable");
        }
    }

    public static void main(String[] args) throws Exception {
        if (args.length == 0) {
            var app = new App().entity(ACCOUNT, (ctx, balance, entry) -> {
                ctx.step("check", () -> check(entry));
                ctx.sleep(Duration.ofMillis(1));
                return balance + entry.cents();
            });
            app.serve();
            return;
        }
        try (Client client = Client.create()) {
            int booked = client.submit(ACCOUNT, new Entry(args[0], 5)).result(Duration.ofMinutes(2));
            int stored = client.entityState(ACCOUNT, args[0]);
            client.deleteEntity(ACCOUNT, args[0]);
            System.out.println(booked + " " + stored + " " + client.entityState(ACCOUNT, args[0]));
        }
    }
}
