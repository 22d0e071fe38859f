import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Kafka's own client as a program of the tests: see __init__.py. */
public class Driver {
    static final HexFormat HEX = HexFormat.of();

    public static void main(String[] words) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", words[1]);
        if (!words[2].equals("none")) {
            String module = words[2].equals("PLAIN") ? "plain.Plain" : "scram.Scram";
            settings.put("security.protocol", "SASL_PLAINTEXT");
            settings.put("sasl.mechanism", words[2]);
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security." + module
                + "LoginModule required username=\"alice\" password=\"" + words[3] + "\";");
        }
        if (words[0].equals("produce")) {
            produce(settings);
        } else {
            consume(settings, words[4], Arrays.asList(words).subList(5, words.length));
        }
    }

    static void produce(Properties settings) throws Exception {
        Map<String, Producer<byte[], byte[]>> producers = new HashMap<>();
        for (String paragraph : new String(System.in.readAllBytes()).strip().split("\n\n")) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (String line : paragraph.split("\n")) {
                String[] words = line.split(" ", -1);
                settings.put("compression.type", words[0]);
                var producer = producers.computeIfAbsent(words[0], codec ->
                    new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
                sent.add(producer.send(new ProducerRecord<>(words[1], Integer.valueOf(words[2]),
                    Long.valueOf(words[3]), bytes(words[4]), bytes(words[5]))));
                if (sent.size() == 1) {
                    sent.get(0).get(); // a refused authentication would be waited for with every record
                }
            }
            for (Future<RecordMetadata> each : sent) {
                System.out.println(each.get().offset());
            }
        }
        producers.values().forEach(Producer::close);
    }

    static void consume(Properties settings, String group, List<String> topics) {
        settings.put("group.id", group);
        settings.put("auto.offset.reset", "earliest");
        if (System.getenv("ISOLATION_LEVEL") != null) {
            settings.put("isolation.level", System.getenv("ISOLATION_LEVEL"));
        }
        Thread input = new Thread(() -> new Scanner(System.in).hasNext());
        input.setDaemon(true);
        input.start();
        String prefix = System.getenv("VALUE_PREFIX");
        var values = new ByteArrayDeserializer() {
            @Override
            public byte[] deserialize(String topic, byte[] value) {
                if (prefix != null && !new String(value).startsWith(prefix)) {
                    throw new IllegalArgumentException("nobody has written the value " + text(value));
                }
                return value;
            }
        };
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), values)) {
            consumer.subscribe(topics);
            while (input.isAlive()) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(200))) {
                    System.out.println(record.topic() + " " + record.partition() + " " + record.offset()
                        + " " + record.timestamp() + " " + text(record.key()) + " " + text(record.value()));
                    if (System.getenv("PAUSES") != null) {
                        consumer.pause(consumer.assignment());
                        consumer.resume(consumer.assignment());
                    }
                }
            }
        }
    }

    static byte[] bytes(String text) {
        return text.equals("null") ? null : HEX.parseHex(text);
    }

    static String text(byte[] data) {
        return data == null ? "null" : HEX.formatHex(data);
    }
}
