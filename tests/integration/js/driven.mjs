// The program of kafkajs for the comparison of records: see `tests/comparison/records/libraries.py`.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const { Kafka, Partitioners, logLevel } = kafkajs;

class Client {
  constructor(name, bootstrap, caFile, mode) {
    const ssl = caFile === "-" ? undefined : { ca: [readFileSync(caFile, "utf-8")] };
    this.kafka = new Kafka({ clientId: name, brokers: bootstrap.split(","), ssl, logLevel: logLevel.NOTHING });
    Object.assign(this, { name, mode, producer: null, orders: Promise.resolve() });
  }

  say(...words) {
    console.log(this.name, ...words.map(String));
  }

  async openProducer() {
    const idempotent = { idempotent: true, maxInFlightRequests: 1 };
    const modes = { idempotent, transactional: { ...idempotent, transactionalId: this.name } };
    const producer = this.kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, ...modes[this.mode] });
    await producer.connect();
    return producer;
  }

  abort(first, count, size) {
    return this.send(first, count, size, "abort");
  }

  async send(first, count, size, ending = "commit") {
    const numbers = Array.from({ length: Number(count) }, (_, index) => Number(first) + index);
    // kafkajs makes one batch of a call, and a broker takes a megabyte at most.
    const most = this.mode === "transactional" ? numbers.length : Math.ceil(500_000 / Number(size));
    while (numbers.length) await this.write(numbers.splice(0, most), Number(size), ending);
  }

  async write(numbers, size, ending) {
    const batch = { topic: this.name, messages: numbers.map((number) => ({ value: String(number).padEnd(size) })) };
    try {
      this.producer ??= await this.openProducer();
      if (this.mode === "transactional") {
        const transaction = await this.producer.transaction();
        const [first, ...rest] = batch.messages;
        await transaction.send({ ...batch, messages: [first] });
        if (rest.length) await transaction.send({ ...batch, messages: rest });
        await transaction[ending]();
      } else {
        await this.producer.send({ ...batch, acks: this.mode === "acks=0" ? 0 : -1 });
      }
      numbers.forEach((number) => this.say("acknowledged", number));
    } catch (error) {
      numbers.forEach((number) => this.say("failed", number, String(error).replace(/\s+/g, " ")));
      if (this.mode === "transactional") this.producer = null;
    }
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

  async close() {
    await this.producer?.disconnect();
  }
}

// What one client throws must not end the others.
process.on("unhandledRejection", console.error);
const clients = new Map();
for await (const line of createInterface({ input: process.stdin })) {
  const [name, order, ...words] = line.split(" ");
  if (order === "open") {
    clients.set(name, new Client(name, ...words));
  } else {
    const client = clients.get(name);
    client.orders = client.orders.then(() => client[order](...words)).catch(console.error);
  }
}
process.exit(0);
