package billing;

import billing.Billing.Invoice;
import holdfast.spring.HoldfastTemplate;
import java.util.List;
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

    Invoices(JdbcTemplate jdbc, HoldfastTemplate holdfast) {
        this.jdbc = jdbc;
        this.holdfast = holdfast;
    }

    @PostMapping("/invoices")
    @Transactional
    String create(@RequestBody Invoice invoice) {
        jdbc.update("INSERT INTO invoices (id, cents) VALUES (?, ?)", invoice.id(), invoice.cents());
        return holdfast.enqueue(Billing.BILL, invoice).taskId();
    }

    @GetMapping("/invoices/{id}/payments")
    List<String> payments(@PathVariable String id) {
        return jdbc.queryForList("SELECT charge FROM payments WHERE invoice = ?", String.class, id);
    }
}
