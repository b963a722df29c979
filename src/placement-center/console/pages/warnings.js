// @ts-check
// What can be wrong with a consumer group, and what to do about it.

import { path } from '../api.js';
import { mark } from '../parts.js';
import { listed, plural } from '../words.js';

/**
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ code: string, kind: string, words: string, remedy: string }} Warning
 * @typedef {{ name: string, elastic?: object, settings?: Record<string, string> }} Topic
 */

/** The console's code for `skipped` in an elastic topic without a retention. */
const PARTITION_DELETED = 'partition_deleted';
/** Topics that are looked up to find the cause of skipped records, with one request each. */
const LOOKED_UP_MAX = 20;

/** @type {Warning[]} Worst first. `words` follows "a consumer group with". */
const WARNINGS = [
    {
        code: 'expired',
        kind: 'bad',
        words: 'an expired offset',
        remedy:
            'Retention has deleted the record at a committed offset, so the consumer stands still or is about to ' +
            'skip. Reset that partition to the first record. Then add members, or raise the topic’s retention.',
    },
    {
        code: 'skipped',
        kind: 'bad',
        words: 'skipped records',
        remedy:
            'Unread records were deleted in the last five minutes. Unless their partition was deleted by hand, ' +
            'add members or make them faster, or keep the records for longer.',
    },
    {
        code: PARTITION_DELETED,
        kind: 'bad',
        words: 'skipped records',
        remedy:
            'A sealed partition was deleted in the last five minutes, before it was read to its end. ' +
            'Its records are gone, and the consumers go on with the partitions that follow it.',
    },
    {
        code: 'beyond_end',
        kind: 'warn',
        words: 'an offset beyond the end',
        remedy: 'Reset the offset of that partition, or its next records are skipped.',
    },
    {
        code: 'stuck',
        kind: 'warn',
        words: 'a stuck partition',
        remedy:
            'A partition has unread records and a member, but no commit for a minute or more. Look at that ' +
            'member’s log, and restart or evict it. To skip a record that always fails, reset only that partition.',
    },
    {
        code: 'abandoned',
        kind: 'warn',
        words: 'lag and no member',
        remedy: 'Start a consumer, or delete the consumer group.',
    },
    {
        code: 'stalled',
        kind: 'warn',
        words: 'a member that does not poll',
        remedy: 'Restart that member, or start another one.',
    },
    {
        code: 'growing',
        kind: 'warn',
        words: 'growing lag',
        remedy: 'Add members or make them faster, unless a single partition has all the lag.',
    },
];

/**
 * A member before version 0.8.0 names only one warning.
 * @param {Consumer} consumer
 * @returns {string[]}
 */
function codesOf({ warning, warnings }) {
    return warnings ?? (warning ? [warning] : []);
}

/**
 * Makes the warning of skipped records name their cause, where the topic leaves only one.
 * @param {Consumer[]} consumers
 * @param {string} cluster Its URL.
 * @param {import('../visit.js').Visit} visit
 * @returns {Promise<Consumer[]>}
 */
export async function withCauses(consumers, cluster, visit) {
    const names = new Set(consumers.filter((one) => codesOf(one).includes('skipped')).map(({ group }) => group));
    const requests = [...names].slice(0, LOOKED_UP_MAX).map((name) => visit.look(cluster + path`/groups/${name}`));
    const topics = /** @type {Topic[]} */ (await Promise.all(requests));
    const unlimited = topics.filter(({ elastic, settings }) => elastic && !settings?.retention).map(({ name }) => name);
    return consumers.map((one) => {
        if (!unlimited.includes(one.group)) return one;
        return { ...one, warnings: codesOf(one).map((code) => (code === 'skipped' ? PARTITION_DELETED : code)) };
    });
}

/**
 * The warnings of some consumer groups, worst first, each with those that have it.
 * @param {Consumer[]} consumers
 * @returns {(Warning & { affected: Consumer[] })[]}
 */
export function warningsOf(consumers) {
    const codes = new Set(consumers.flatMap(codesOf));
    const unknown = [...codes].filter((code) => WARNINGS.every((known) => known.code !== code));
    const remedy = 'This console does not know that warning. Run `placement-ctl doctor`.';
    return [...WARNINGS, ...unknown.map((code) => ({ code, kind: 'warn', words: `the warning ${code}`, remedy }))]
        .map((warning) => ({ ...warning, affected: consumers.filter((one) => codesOf(one).includes(warning.code)) }))
        .filter(({ affected }) => affected.length > 0);
}

/**
 * @param {Consumer[]} consumers
 * @returns {unknown[]}
 */
export function warningMarks(consumers) {
    return warningsOf(consumers).map(({ kind, words, remedy }) => [
        ' ',
        mark(words.replace(/^(an?|the) /, ''), kind, remedy),
    ]);
}

/**
 * Such as "2 consumer groups with growing lag: billing of orders and mail of 200 topics".
 * @param {Warning & { affected: Consumer[] }} warning
 * @returns {string}
 */
export function headline({ words, affected }) {
    const names = [...Map.groupBy(affected, ({ name }) => name)].map(
        ([name, topics]) => `${name} of ${topics.length > 1 ? plural(topics.length, 'topic') : topics[0].group}`,
    );
    return `${plural(names.length, 'consumer group')} with ${words}: ${listed(names)}`;
}
