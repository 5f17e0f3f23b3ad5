package billing;

import holdfast.Context;
import holdfast.Operation;
import holdfast.Task;
import holdfast.Tool;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.Map;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.stereotype.Service;

/** A task and its tool. Other beans can submit the task through a client, with {@link #BILL}. */
@Service
class Billing {
    record Invoice(String card, BigDecimal amount) {}

    record Charge(String card, long cents) {}

    static final Task<Invoice, String> BILL = Task.of("bill", Invoice.class, String.class);
    static final Tool<Charge, String> CHARGE =
            Tool.of("charge", Charge.class, String.class).idempotencyKey(Duration.ofHours(23));

    private static final Logger LOG = LoggerFactory.getLogger(Billing.class);

    private final PaymentGateway gateway;

    Billing(PaymentGateway gateway) {
        this.gateway = gateway;
    }

    String charge(Operation op, Charge charge) throws IOException, InterruptedException {
        LOG.info("charging {} cents", charge.cents());
        return gateway.charge(op.key(), charge.card(), charge.cents());
    }

    String bill(Context ctx, Invoice invoice) {
        long cents = invoice.amount().movePointRight(2).longValueExact();
        String payment = ctx.call("charge", CHARGE, new Charge(invoice.card(), cents));
        ctx.emit("invoice.paid", Map.of("payment", payment));
        return payment;
    }
}
