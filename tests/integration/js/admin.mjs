// `tests/integration/go/admin.go` for the Node clients: `node admin.mjs kafkajs|platformatic BOOTSTRAP TOPIC`.
import { see, settle } from "./script.mjs";

const [client, bootstrap, topic] = process.argv.slice(2);
const brokers = bootstrap.split(",");
const configs = [{ name: "retention.ms", value: "3600000" }];

async function kafkajs() {
  const { ConfigResourceTypes, Kafka, logLevel } = (await import("kafkajs")).default;
  const admin = new Kafka({ brokers, logLevel: logLevel.NOTHING }).admin();
  await admin.connect();
  await admin.createTopics({
    topics: [{ topic, numPartitions: 3, replicationFactor: 2, configEntries: configs }], waitForLeaders: false,
  });
  await settle();
  see("partitions", (await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length);
  const { resources } = await admin.describeConfigs({
    resources: [{ type: ConfigResourceTypes.TOPIC, name: topic, configNames: ["retention.ms"] }],
  });
  see("retention", resources[0].configEntries[0].configValue);
  return admin;
}

async function platformatic() {
  const { Admin, ConfigResourceTypes } = await import("@platformatic/kafka");
  const admin = new Admin({ clientId: "platformatic", bootstrapBrokers: brokers });
  await admin.createTopics({ topics: [topic], partitions: 3, replicas: 2, configs });
  await settle();
  see("partitions", (await admin.metadata({ topics: [topic] })).topics.get(topic).partitionsCount);
  const [described] = await admin.describeConfigs({
    resources: [{ resourceType: ConfigResourceTypes.TOPIC, resourceName: topic, configurationKeys: ["retention.ms"] }],
  });
  see("retention", described.configs[0].value);
  return admin;
}

const admin = await { kafkajs, platformatic }[client]();
await admin.deleteTopics({ topics: [topic] });
await settle();
see("still listed", (await admin.listTopics()).includes(topic));
see("done", "yes");
process.exit(0);
