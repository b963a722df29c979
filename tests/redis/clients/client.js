// The Sentinel modes of ioredis and node-redis. tests/redis/libraries.py describes the options and the requests.
import { readFileSync } from 'node:fs';
import process from 'node:process';
import { createInterface } from 'node:readline';

const options = JSON.parse(process.argv[2]);
const { username, password } = options;
const sentinels = options.sentinels.map(([host, port]) => ({ host, port }));
const tls = options.ssl && {
    ca: readFileSync(options.ssl_ca_certs),
    cert: readFileSync(options.ssl_certfile),
    key: readFileSync(options.ssl_keyfile),
    checkServerIdentity: () => undefined,
};
const report = (error) => console.error(new Date().toISOString(), String(error));
const reply = (value) => process.stdout.write(`${JSON.stringify(value)}\n`);
// node-redis logs its errors there.
console.log = report;

// Without a timeout on commands, only `+switch-master` gets it away from a primary that is cut off.
async function ioredis() {
    const { Redis } = await import('ioredis');
    const redis = new Redis({
        sentinels,
        name: 'cache',
        role: options.reads_replicas ? 'slave' : 'master',
        username,
        password,
        protocol: options.protocol,
        failoverDetector: true,
        connectTimeout: 1000 * options.timeout_s,
        sentinelCommandTimeout: 1000 * options.timeout_s,
        ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
    });
    redis.on('error', report).on('message', (_channel, message) => reply(message));
    return redis;
}

// With its defaults.
async function nodeRedis() {
    const { createSentinel } = await import('redis');
    const socket = tls && { tls: true, ...tls };
    const redis = createSentinel({
        name: 'cache',
        sentinelRootNodes: sentinels,
        RESP: options.protocol,
        replicaPoolSize: Number(options.reads_replicas),
        nodeClientOptions: { username, password, socket },
        sentinelClientOptions: { socket },
    });
    await redis.on('error', report).connect();
    return {
        call: (...words) => redis.sendCommand(options.reads_replicas, words),
        subscribe: (channel) => redis.subscribe(channel, reply),
    };
}

process.on('unhandledRejection', report);
const redis = await (options.library === 'ioredis' ? ioredis() : nodeRedis());
if (options.channel) await redis.subscribe(options.channel);
for await (const line of createInterface({ input: process.stdin })) {
    try {
        const results = await Promise.all(JSON.parse(line).map((words) => redis.call(...words)));
        reply({ results });
    } catch (error) {
        reply({ error: String(error) });
    }
}
