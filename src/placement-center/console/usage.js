// @ts-check
// The current load of each broker and of the hottest shards.

import { RESOURCES } from './utilization.js';

/**
 * @typedef {import('./pages/load.js').HotShard & { resource: string }} HotShard
 * @typedef {import('./pages/load.js').NodeLoad} NodeLoad
 * @typedef {{ name: string, permille: number }} Peak
 * @typedef {{ peaks: Map<number, Peak | undefined>, hottest: Map<string, HotShard> }} Usage
 */

/** As many as the center ranks. */
const HOTTEST_MAX = 1_000;

/**
 * Leaves out whatever has no recent report.
 * @param {import('./visit.js').Visit} visit
 * @param {number} [limit] The number of shards.
 * @returns {Promise<Usage>}
 */
export async function loadUsage(visit, limit = HOTTEST_MAX) {
    /** @type {{ nodes?: NodeLoad[], hottest?: HotShard[] }} */
    const { nodes = [], hottest = [] } = await visit.look(`${visit.cluster}/load?limit=${limit}`);
    const fresh = nodes.filter(({ reports }) => reports === 'fresh');
    const peaks = new Map(fresh.map((usage) => [usage.node, busiest(usage)]));
    // After a failover, a broker's sum is incomplete, but the figures of its shards hold.
    const warming = new Set(nodes.filter(({ reports }) => reports === 'warming_up').map(({ node }) => node));
    const current = hottest.filter(({ leader }) => leader !== null && (peaks.has(leader) || warming.has(leader)));
    return { peaks, hottest: new Map(current.map((hot) => [hot.shard, hot])) };
}

/**
 * The resource of which a broker uses the largest share; undefined if it states no capacity.
 * @param {NodeLoad} usage
 * @returns {Peak | undefined}
 */
function busiest({ used, capacity }) {
    const stated = RESOURCES.filter(({ key }) => capacity[key] > 0);
    const shares = stated.map(({ key, name }) => ({ name, permille: (1_000 * used[key]) / capacity[key] }));
    return shares.sort((one, other) => other.permille - one.permille)[0];
}

/**
 * A shard's use of the resource that it needs most, such as "Network in 2.0 KiB/s".
 * @param {HotShard | undefined} hot
 * @returns {string | undefined}
 */
export function shardLoad(hot) {
    const resource = RESOURCES.find(({ key }) => key === hot?.resource);
    return hot && resource && `${resource.name} ${resource.format(hot.load[resource.key])}`;
}
