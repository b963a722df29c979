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

/**
 * Whether a broker holds no valid lease.
 * @param {{ status: string }} broker
 * @returns {boolean}
 */
export function isDown({ status }) {
    return !['serving', 'draining', 'stopping'].includes(status);
}
