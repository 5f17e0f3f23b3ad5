package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import holdfast.App;
import holdfast.Tool;
import holdfast.Undo;
import holdfast.UndoneCall;
import holdfast.testing.Runner;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** An undo gets the call that it undoes. */
class UndoneCallTest {
    record Charge(int cents) {}

    record Payment(int id) {}

    record Refund(Object value) {}

    private static final Tool<Charge, Payment> PAY = Tool.of("pay", Charge.class, Payment.class);
    private static final Tool<Refund, Void> REPAY = Tool.of("repay", Refund.class, Void.class);

    /** Returns what the undo's function has seen, after the key of the call. */
    private static List<Object> rollBack(String pointer) {
        List<Object> seen = new ArrayList<>();
        var undo = Undo.of(REPAY, new Refund(Map.of("$ref", pointer)));
        var app = new App().task(Tasks.TASK, (ctx, none) -> ctx.call("pay", PAY, new Charge(500), undo));
        app.tool(PAY, (op, charge) -> {
            seen.add(op.key());
            return new Payment(7);
        });
        app.tool(REPAY, (op, refund) -> {
            UndoneCall call = op.undone();
            seen.addAll(List.of(call.key(), call.request(Charge.class), call.result(Payment.class), call.remoteId()));
            seen.add(refund.value().toString());
            return null;
        });
        new Runner(app).start(Tasks.TASK, null).rollback();
        return seen;
    }

    @Test
    void itsFunctionAndItsReferencesSeeTheCall() {
        List<Object> seen = rollBack("/request/cents");
        Object key = seen.getFirst();
        assertEquals(List.of(key, key, new Charge(500), new Payment(7), "7", "500"), seen);
    }

    @Test
    void aReferenceWithoutAValueIsNotSent() {
        assertEquals(1, rollBack("/result/other").size());
    }
}
