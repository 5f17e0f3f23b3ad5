package billing;

import holdfast.App;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** A holdfast worker whose tasks and tools are methods of Spring beans. */
@SpringBootApplication
public class BillingApplication {
    @Bean
    App holdfast(Billing billing) {
        var app = new App();
        app.tool(Billing.CHARGE, billing::charge);
        app.task(Billing.BILL, billing::bill);
        return app;
    }

    public static void main(String[] args) {
        SpringApplication.run(BillingApplication.class, args).getBean(App.class).serve();
    }
}
