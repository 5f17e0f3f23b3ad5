package billing;

import holdfast.Context;
import holdfast.Operation;
import holdfast.Task;
import holdfast.Tool;
import holdfast.spring.HoldfastTask;
import holdfast.spring.HoldfastTool;
import holdfast.spring.TransactionalTool;
import java.io.IOException;
import java.time.Duration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;

/** Charges the card of an invoice, and books the payment. */
@Service
class Billing {
    record Invoice(String id, String card, long cents) {}

    record Payment(String invoice, String charge) {}

    static final Task<Invoice, String> BILL = Task.of("bill", Invoice.class, String.class);
    static final Tool<Invoice, String> CHARGE =
            Tool.of("charge", Invoice.class, String.class).idempotencyKey(Duration.ofHours(23));
    static final Tool<Payment, Void> BOOK = Tool.of("book", Payment.class, Void.class);

    private static final Logger LOG = LoggerFactory.getLogger(Billing.class);

    private final PaymentGateway gateway;
    private final JdbcTemplate jdbc;

    Billing(PaymentGateway gateway, JdbcTemplate jdbc) {
        this.gateway = gateway;
        this.jdbc = jdbc;
    }

    @HoldfastTask
    String bill(Context ctx, Invoice invoice) {
        LOG.info("billing {} cents", invoice.cents());
        String charge = ctx.call("charge", CHARGE, invoice);
        ctx.call("book", BOOK, new Payment(invoice.id(), charge));
        return charge;
    }

    @HoldfastTool
    String charge(Operation op, Invoice invoice) throws IOException, InterruptedException {
        return gateway.charge(op.key(), invoice.card(), invoice.cents());
    }

    @TransactionalTool
    void book(Payment payment) {
        jdbc.update("INSERT INTO payments (invoice, charge) VALUES (?, ?)", payment.invoice(), payment.charge());
    }
}
