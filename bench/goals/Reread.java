import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads a topic again and again. It prints the records per second, and the number of all records,
 * including those of the warm-up. kafka-consumer-perf-test reads a topic only once, so it would need
 * gigabytes to measure anything but the start of its JVM.
 *
 * <p>Arguments: bootstrap, topic, partitions, records, bytes of a fetch, seconds of warm-up, seconds.
 */
public class Reread {
    static long allRecords = 0;

    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "max.partition.fetch.bytes", args[4],
            "receive.buffer.bytes", 2 << 20, // as in kafka-consumer-perf-test
            "fetch.max.wait.ms", 5);
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
            List<TopicPartition> partitions = IntStream.range(0, Integer.parseInt(args[2]))
                .mapToObj(number -> new TopicPartition(args[1], number))
                .toList();
            consumer.assign(partitions);
            long records = Long.parseLong(args[3]);
            rate(consumer, records, Double.parseDouble(args[5]));
            double perSecond = rate(consumer, records, Double.parseDouble(args[6]));
            System.out.println(perSecond + " " + allRecords);
        }
    }

    static double rate(KafkaConsumer<byte[], byte[]> consumer, long records, double seconds) {
        long begin = System.nanoTime(), count = 0;
        while (count == 0 || System.nanoTime() - begin < seconds * 1e9) {
            consumer.assignment().forEach(partition -> consumer.seek(partition, 0));
            for (long end = count + records; count < end; ) {
                count += consumer.poll(Duration.ofSeconds(1)).count();
            }
        }
        allRecords += count;
        return count * 1e9 / (System.nanoTime() - begin);
    }
}
