import static org.junit.jupiter.api.Assertions.*;

import java.util.*;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.*;
import shop.Shop;

/** The subclasses share one cached context, which keeps the first address that it got. `spring_suite.py` writes Base. */
@SpringBootTest(classes = Shop.class)
abstract class ShopTest extends Base {
    static final Set<Shop> SHOPS = new HashSet<>();

    @Autowired Shop shop;

    @BeforeEach
    void contextIsShared() {
        SHOPS.add(shop);
        assertEquals(1, SHOPS.size());
    }
}

class OrdersTest extends ShopTest {
    @Autowired KafkaTemplate<String, String> template;

    @Test
    void eachOrderGetsItsBill() throws Exception {
        Set<String> expected = new HashSet<>(), received = new HashSet<>();
        for (int partition = 0; partition < Shop.PARTITIONS; partition++) {
            template.send(shop.ordersTopic, partition, null, "order " + partition).get();
            expected.add("bill for order " + partition);
        }
        for (int count = 0; count < Shop.PARTITIONS; count++) received.add(shop.bills.poll(60, TimeUnit.SECONDS));
        assertEquals(expected, received);
    }
}

class TopicsTest extends ShopTest {
    @Autowired KafkaAdmin admin;

    /** A slow machine can hide a late broker from one round, so the test has several rounds. */
    @Test
    void newTopicsAreFound() {
        assertHasAllPartitions(shop.ordersTopic);
        assertHasAllPartitions(shop.billsTopic);
        for (int round = 0; round < 5; round++) {
            String topic = shop.ordersTopic + "-" + round;
            admin.createOrModifyTopics(TopicBuilder.name(topic).partitions(Shop.PARTITIONS).build());
            assertHasAllPartitions(topic);
        }
    }

    void assertHasAllPartitions(String topic) {
        assertEquals(Shop.PARTITIONS, admin.describeTopics(topic).get(topic).partitions().size());
    }
}
