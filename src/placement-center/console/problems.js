// @ts-check
// What can be wrong with a shard, for every page that shows it.

/** Worst first. `code` is the API's name, and `text` follows "12 shards". */
export const PROBLEMS = [
    { code: 'unavailable', kind: 'bad', name: 'unavailable', text: 'without a serving leader' },
    { code: 'under_min_isr', kind: 'bad', name: 'under min ISR', text: 'under min ISR, refusing writes' },
    { code: 'stalled', kind: 'bad', name: 'stalled', text: 'waiting for a dead replica' },
    { code: 'failing', kind: 'bad', name: 'failing', text: 'failing on a broker' },
    { code: 'under_replicated', kind: 'warn', name: 'under-replicated', text: 'with too few in-sync replicas' },
    { code: 'starting', kind: 'warn', name: 'starting', text: 'starting on a broker' },
    { code: 'crowded', kind: 'warn', name: 'crowded', text: 'with poorly spread replicas' },
];

/** The kinds of work that add replicas. */
const COPYING = ['drain', 'repair', 'rebalance', 'move', 'replica_count', 'rules'];

/**
 * Whether a shard's only problem is a new replica, which reports that it is starting for as long as it is copied.
 * @param {{ problem?: string, learners?: number[] }} shard
 * @returns {boolean}
 */
export function isBeingCopied({ problem, learners = [] }) {
    return problem === 'starting' && learners.length > 0;
}

/**
 * A problem as it is to be shown in a cluster. Starting replicas are routine while the center is adding some.
 * @param {(typeof PROBLEMS)[number]} problem
 * @param {{ intents?: { kind: string, state: string }[] }} health
 * @returns {(typeof PROBLEMS)[number]}
 */
export function inContext(problem, { intents = [] }) {
    const isCopying = intents.some(({ kind, state }) => COPYING.includes(kind) && state === 'progressing');
    if (problem.code !== 'starting' || !isCopying) return problem;
    return { ...problem, kind: '', text: 'with a replica that is starting, as is usual while replicas move' };
}

/**
 * Why a broker does not serve, if that needs no start.
 * @param {{ status?: string, maintenance_until_ms?: number | null }} broker
 * @returns {'removed' | 'maintenance' | 'registered' | undefined}
 */
export function excuse({ status, maintenance_until_ms: until }) {
    if (status === 'removed' || status === 'registered') return status;
    return until ? 'maintenance' : undefined;
}

/**
 * Whether a broker holds no valid lease.
 * @param {{ status: string }} broker
 * @returns {boolean}
 */
export function isDown({ status }) {
    return !['serving', 'draining', 'stopping'].includes(status);
}
