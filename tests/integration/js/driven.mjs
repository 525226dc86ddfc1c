// `node driven.mjs kafkajs|platformatic` obeys the orders of `tests/comparison/records/libraries.py`.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Admin, Consumer, Producer, stringDeserializers, stringSerializers } from "@platformatic/kafka";
import kafkajs from "kafkajs";

const { Kafka, Partitioners, logLevel } = kafkajs;

class Client {
  constructor(name, bootstrap, caFile, mode, topics, ...options) {
    this.brokers = bootstrap.split(",");
    this.tls = caFile === "-" ? undefined : { ca: [readFileSync(caFile, "utf-8")] };
    Object.assign(this, { name, mode, options, topics: topics.split(","), producer: null, orders: Promise.resolve() });
  }

  say(...words) {
    console.log(this.name, ...words.map(String));
  }

  abort(first, count, size) {
    return this.send(first, count, size, "abort");
  }

  async send(first, count, size, ending = "commit") {
    const numbers = Array.from({ length: Number(count) }, (_, index) => Number(first) + index);
    // Both libraries make one batch of a call, and a broker takes a megabyte at most.
    const most = this.mode === "transactional" ? numbers.length : Math.ceil(500_000 / Number(size));
    while (numbers.length) await this.write(numbers.splice(0, most), Number(size), ending);
  }

  async write(numbers, size, ending) {
    const topicOf = (number) => this.topics[number % this.topics.length];
    const messages = numbers.map((number) => ({ topic: topicOf(number), value: String(number).padEnd(size) }));
    try {
      this.producer ??= await this.openProducer();
      await (this.mode === "transactional" ? this.transact(messages, ending) : this.produce(messages));
      numbers.forEach((number) => this.say("acknowledged", number));
    } catch (error) {
      numbers.forEach((number) => this.say("failed", number, String(error).replace(/\s+/g, " ")));
      if (this.mode === "transactional") this.producer = null;
    }
  }

  async call(number, method, topic) {
    try {
      if (method === "connect") this.shared = await this.connect();
      else await this.shared[method](topic);
      this.say("returned", number);
    } catch (error) {
      this.say("returned", number, this.describe(error).replace(/\s+/g, " "));
    }
  }

  describe(error) {
    return [error, ...(error.errors ?? [])].join(" ");
  }

  async poll() {
    while (!(await this.lookUp().then(() => false, (error) => this.saysUnknown(error)))) await setTimeout(50);
    this.say("gone");
  }

  get acks() {
    return this.mode === "acks=0" ? 0 : -1;
  }

  get retries() {
    return this.options.includes("no-retries") ? { retries: 0 } : {};
  }
}

class KafkajsClient extends Client {
  kafka = new Kafka({ clientId: this.name, brokers: this.brokers, ssl: this.tls, logLevel: logLevel.NOTHING });

  async openProducer() {
    const idempotent = { idempotent: true, maxInFlightRequests: 1 };
    const modes = { idempotent, transactional: { ...idempotent, transactionalId: this.name } };
    const createPartitioner = Partitioners.DefaultPartitioner;
    const producer = this.kafka.producer({ createPartitioner, retry: this.retries, ...modes[this.mode] });
    await producer.connect();
    return producer;
  }

  produce(messages) {
    const topicMessages = this.topics.map((topic) => ({ topic, messages: messages.filter((m) => m.topic === topic) }));
    return this.producer.sendBatch({ topicMessages, acks: this.acks });
  }

  async connect() {
    const [admin, producer] = [this.kafka.admin(), await this.openProducer()];
    await admin.connect();
    return {
      async create(topic) {
        const isNew = await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: 1 }] });
        if (!isNew) throw new Error("the topic exists");
      },
      write: (topic) => producer.send({ topic, messages: [{ value: "0" }], acks: this.acks }),
      delete: (topic) => admin.deleteTopics({ topics: [topic] }),
      disconnect: () => Promise.all([producer.disconnect(), admin.disconnect()]),
    };
  }

  // An error code has the same text in every API. Only the stack of the cause shows which response had the code.
  describe(error) {
    const api = error.cause?.stack?.match(/protocol\/requests\/(\w+)\/v\d+\/response\.js/)?.[1];
    return super.describe(error) + (api ? ` (in a ${api} response)` : "");
  }

  async transact([first, ...rest], ending) {
    const transaction = await this.producer.transaction();
    await transaction.send({ topic: this.name, messages: [first] });
    if (rest.length) await transaction.send({ topic: this.name, messages: rest });
    await transaction[ending]();
  }

  async consume() {
    const consumer = this.kafka.consumer({ groupId: this.name });
    consumer.on(consumer.events.GROUP_JOIN, () => this.say("joined"));
    try {
      await consumer.connect();
      await consumer.subscribe({ topic: this.name, fromBeginning: true });
    } catch (error) {
      console.error(error);
      return this.consume();
    }
    return consumer.run({ eachMessage: async ({ message }) => this.say("consumed", Number(message.value)) });
  }

  lookUp() {
    this.admin ??= this.kafka.admin();
    return this.admin.fetchTopicMetadata({ topics: [this.name] });
  }

  saysUnknown(error) {
    return error.type === "UNKNOWN_TOPIC_OR_PARTITION";
  }

  async close() {
    await this.producer?.disconnect();
  }
}

// It has no transactions.
class PlatformaticClient extends Client {
  get settings() {
    const autocreateTopics = this.options.includes("creates-topics");
    return { clientId: this.name, bootstrapBrokers: this.brokers, tls: this.tls, autocreateTopics };
  }

  // The stream ends with an error when the topic is missing, and an application then consumes again.
  async consume() {
    const consumer = new Consumer({ ...this.settings, groupId: this.name, deserializers: stringDeserializers });
    for (; ; await setTimeout(100)) {
      try {
        const stream = await consumer.consume({ topics: [this.name], mode: "earliest" });
        for await (const message of stream) this.say("consumed", Number(message.value));
      } catch (error) {
        console.error(String(error));
      }
    }
  }

  async lookUp() {
    this.producer ??= this.openProducer();
    return this.producer.metadata({ topics: [this.name], forceUpdate: true });
  }

  saysUnknown(error) {
    return /Unknown topic/.test(error.message) || Boolean(error.findBy?.("apiId", "UNKNOWN_TOPIC_OR_PARTITION"));
  }

  openProducer() {
    return new Producer({
      ...this.settings, serializers: stringSerializers, idempotent: this.mode === "idempotent",
      repeatOnStaleMetadata: !this.options.includes("no-retries"), ...this.retries,
    });
  }

  connect() {
    const [admin, producer] = [new Admin({ ...this.settings, autocreateTopics: false }), this.openProducer()];
    return {
      create: (topic) => admin.createTopics({ topics: [topic], partitions: 1, replicas: 1 }),
      write: (topic) => producer.send({ messages: [{ topic, value: "0" }], acks: this.acks }),
      delete: (topic) => admin.deleteTopics({ topics: [topic] }),
      disconnect: () => Promise.all([producer.close(), admin.close()]),
    };
  }

  produce(messages) {
    return this.producer.send({ messages, acks: this.acks });
  }

  async close() {
    await this.producer?.close();
  }
}

const Library = { kafkajs: KafkajsClient, platformatic: PlatformaticClient }[process.argv[2]];
// What one client throws must not end the others.
process.on("unhandledRejection", console.error);
const clients = new Map();
for await (const line of createInterface({ input: process.stdin })) {
  const [name, order, ...words] = line.split(" ");
  if (order === "open") {
    clients.set(name, new Library(name, ...words));
  } else if (order === "call") {
    clients.get(name).call(...words);
  } else {
    const client = clients.get(name);
    client.orders = client.orders.then(() => client[order](...words)).catch(console.error);
  }
}
process.exit(0);
