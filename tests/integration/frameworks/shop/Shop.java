package shop;

import java.util.concurrent.*;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.beans.factory.annotation.*;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaTemplate;

/** A Spring Boot application that declares two topics, and writes a bill for each order. */
@SpringBootApplication
public class Shop {
    public static final int PARTITIONS = 3;

    public final BlockingQueue<String> bills = new LinkedBlockingQueue<>();
    @Value("${shop.name}-orders") public String ordersTopic;
    @Value("${shop.name}-bills") public String billsTopic;
    @Autowired KafkaTemplate<String, String> template;

    @Bean
    NewTopic orders() {
        return TopicBuilder.name(ordersTopic).partitions(PARTITIONS).build();
    }

    @Bean
    NewTopic bills() {
        return TopicBuilder.name(billsTopic).partitions(PARTITIONS).build();
    }

    @KafkaListener(topics = "${shop.name}-orders", groupId = "${shop.name}-orders")
    void onOrder(String order) {
        template.send(billsTopic, "bill for " + order);
    }

    @KafkaListener(topics = "${shop.name}-bills", groupId = "${shop.name}-bills")
    void onBill(String bill) {
        bills.add(bill);
    }
}
