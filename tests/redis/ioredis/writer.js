// Writes through the Sentinel mode of ioredis, and prints each key that a replica has acknowledged.
// Usage: node writer.js HOST:PORT...
import process from 'node:process';
import { setTimeout } from 'node:timers/promises';
import Redis from 'ioredis';

const WRITES_MAX = 100_000;
const sentinels = process.argv.slice(2).map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
});
// Without a timeout on commands, only `+switch-master` gets it away from a primary that is cut off.
const redis = new Redis({
    sentinels,
    name: 'cache',
    failoverDetector: true,
    connectTimeout: 500,
    sentinelCommandTimeout: 500,
});
redis.on('error', (error) => console.error(error.message));

for (let number = 0; number < WRITES_MAX; number++) {
    const [[refusal], [, replicas]] = await redis.pipeline().set(`ioredis:${number}`, 'x').wait(1, 400).exec();
    if (!refusal && replicas > 0) console.log(`ioredis:${number}`);
    await setTimeout(20);
}
