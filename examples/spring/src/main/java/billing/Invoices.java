package billing;

import billing.Billing.Invoice;
import holdfast.client.Client;
import holdfast.client.SubmitOptions;
import holdfast.spring.HoldfastTemplate;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeoutException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

/** The web API. An invoice and its task commit together. */
@RestController
class Invoices {
    private final JdbcTemplate jdbc;
    private final HoldfastTemplate holdfast;
    private final Client client;

    Invoices(JdbcTemplate jdbc, HoldfastTemplate holdfast, Client client) {
        this.jdbc = jdbc;
        this.holdfast = holdfast;
        this.client = client;
    }

    @PostMapping("/invoices")
    @Transactional
    String create(@RequestBody Invoice invoice) {
        jdbc.update("INSERT INTO invoices (id, cents) VALUES (?, ?)", invoice.id(), invoice.cents());
        var options = SubmitOptions.DEFAULT.taskId("bill-" + invoice.id());
        return holdfast.enqueue(Billing.BILL, invoice, options).taskId();
    }

    @GetMapping("/invoices/{id}/charge")
    String charge(@PathVariable String id) throws InterruptedException, TimeoutException {
        return client.task(Billing.BILL, "bill-" + id).result(Duration.ofSeconds(60));
    }

    @GetMapping("/invoices/{id}/payments")
    List<String> payments(@PathVariable String id) {
        return jdbc.queryForList("SELECT charge FROM payments WHERE invoice = ?", String.class, id);
    }
}
