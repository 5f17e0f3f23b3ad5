package holdfast.client;

import holdfast.HoldfastException;
import holdfast.internal.Json;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;

/**
 * The live stream of a run. Once it has reached the API, it reconnects until the run ends. One thread may iterate over
 * it; {@link #close} from any thread ends the iteration.
 */
public final class RunStream implements Iterable<StreamEvent>, AutoCloseable {
    private static final long RECONNECT_MS = 500;

    private final Api api;
    private final String taskId;
    private final boolean logs;
    private String position;
    private boolean reached;
    private volatile Connection connection;
    private volatile boolean closed;

    RunStream(Api api, String taskId, String after, boolean logs) {
        this.api = api;
        this.taskId = taskId;
        this.position = after;
        this.logs = logs;
    }

    @Override
    public Iterator<StreamEvent> iterator() {
        return stream().iterator();
    }

    /** Returns the events that have not been read yet. Reading throws {@link ApiException} if the API refuses. */
    public Stream<StreamEvent> stream() {
        return Stream.generate(this::next).takeWhile(Objects::nonNull).onClose(this::close);
    }

    private StreamEvent next() {
        try {
            while (!closed) {
                connection = connection == null ? new Connection() : connection;
                StreamEvent event = connection.read();
                if (event == null) {
                    reconnect();
                    continue;
                } else if (event.type() == StreamEvent.Type.END) {
                    close();
                }
                return event;
            }
            close(); // a connection may have been opened meanwhile
            return null;
        } catch (InterruptedException e) {
            close();
            Thread.currentThread().interrupt();
            throw new HoldfastException("interrupted while reading the stream", e);
        }
    }

    private void reconnect() throws InterruptedException {
        Connection ended = connection;
        connection = null;
        ended.cancel();
        if (closed || ended.status == 204) {
            closed = true;
        } else if (ended.status == 0 && !reached) {
            throw api.unusable(0, ended.error == null ? new TimeoutException() : ended.error);
        } else if (ended.status != 0
                && ended.status != 200
                && (ended.status < 500 || !reached && ended.status != 503)) {
            api.parse(ended.status, ended.refusal.toString());
        } else {
            reached = true;
            Thread.sleep(RECONNECT_MS);
        }
    }

    @Override
    public void close() {
        closed = true;
        Optional.ofNullable(connection).ifPresent(Connection::cancel);
    }

    /** One response. It asks for a line only when the reader has taken the last, so a slow reader uses no memory. */
    private final class Connection implements Flow.Subscriber<String> {
        final StringBuilder refusal = new StringBuilder();
        volatile int status;
        volatile Throwable error;
        private final BlockingQueue<Optional<String>> lines = new LinkedBlockingQueue<>();
        private final CompletableFuture<?> response;
        private volatile Flow.Subscription subscription;

        Connection() {
            Map<String, Object> query = new TreeMap<>(logs ? Map.of("logs", true) : Map.of());
            query.compute("after", (name, none) -> position);
            response = api.http()
                    .sendAsync(api.request(query, "tasks", taskId, "stream").build(), head -> {
                        status = head.statusCode();
                        return HttpResponse.BodySubscribers.fromLineSubscriber(this);
                    });
            response.whenComplete((done, failure) -> {
                error = failure == null ? null : failure.getCause();
                lines.add(Optional.empty());
            });
        }

        /** Returns null if the response has ended, or is silent although the server sends a line every 5 s. */
        StreamEvent read() throws InterruptedException {
            Map<String, String> fields = new HashMap<>();
            while (true) {
                Optional<String> next = lines.poll(Api.TIMEOUT.toMillis(), TimeUnit.MILLISECONDS);
                if (next == null || next.isEmpty()) {
                    return null;
                }
                subscription.request(1);
                String[] field = next.get().split(": ?", 2);
                if (status != 200) {
                    refusal.append(refusal.length() < 10_000 ? next.get() : "");
                } else if (field.length == 2) {
                    fields.put(field[0], field[1]);
                } else if (next.get().isEmpty() && fields.containsKey("data")) {
                    position = fields.getOrDefault("id", position);
                    StreamEvent event = StreamEvent.of(fields.get("event"), position, Json.parse(fields.get("data")));
                    if (event != null) {
                        return event;
                    }
                    fields.clear();
                }
            }
        }

        void cancel() {
            Optional.ofNullable(subscription).ifPresent(Flow.Subscription::cancel);
            response.cancel(true);
            lines.add(Optional.empty());
        }

        @Override
        public void onSubscribe(Flow.Subscription granted) {
            subscription = granted;
            granted.request(1);
        }

        @Override
        public void onNext(String line) {
            lines.add(Optional.of(line));
        }

        @Override
        public void onError(Throwable failure) {}

        @Override
        public void onComplete() {}
    }
}
