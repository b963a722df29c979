// @ts-check
// What an administrator can do to an elastic group: split, merge, delete sealed shards, and scale automatically.

import { change, path, post, query } from '../api.js';
import { acting } from '../dialog.js';
import { number, repeat } from '../form.js';
import { listed, plural } from '../words.js';
import { dependents, sameTopic } from './safeguards.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {{ number: number, first: string, last: string }} Range
 * @typedef {{ open: Range[], sealed: number }} Elastic
 * @typedef {{ id: number, name: string, elastic: Elastic, settings?: Record<string, string> }} Group
 * @typedef {import('./consumer.js').Details} Details
 */

const CHILDREN_MAX = 64;
const SCALING = [
    { name: 'target_rate', label: 'Target rate per partition (bytes per second)', placeholder: 'none' },
    { name: 'min_shards', label: 'Fewest open partitions', placeholder: '1' },
    { name: 'max_shards', label: 'Most open partitions', placeholder: '1000' },
    { name: 'merge_after_ms', label: 'Merge cool partitions after (ms)', placeholder: '600000', min: 0 },
];

/**
 * Split and merge for an open shard, and deletion for a sealed one.
 * @param {Group} group
 * @param {number} shard
 * @param {string | undefined} phase
 * @param {Visit} visit
 * @returns {HTMLElement[]}
 */
export function reshardButtons({ id, name, elastic: { open } }, shard, phase, visit) {
    const check = sameTopic(visit.cluster + path`/groups/${name}`, { id, name });
    if (phase === 'sealed') return [deleteButton(name, shard, check, visit)];
    const position = open.findIndex((range) => range.number === shard);
    const next = open[position + 1]?.number;
    const url = visit.cluster + path`/groups/${name}/reshard`;
    const split = {
        title: `Split ${name}/${shard}?`,
        text: 'It is sealed and stays readable. New partitions share its keys evenly.',
        fields: [number('children', 'New partitions', 2, { min: 2, max: CHILDREN_MAX })],
        confirm: 'Split',
        check,
        run: (/** @type {{ children: string }} */ { children }) =>
            post(url, { parents: [shard], children: Number(children) }),
    };
    const merge = {
        title: `Merge ${name}/${shard} and ${name}/${next}?`,
        text: 'Both are sealed and stay readable. One new partition takes their keys.',
        confirm: 'Merge',
        check,
        run: () => post(url, { parents: [shard, next], children: 1 }),
    };
    const outcome = (/** @type {{ children: number[] }} */ { children }) =>
        children.length > 0
            ? `The keys now belong to ${listed(children.map((child) => `${name}/${child}`))}.`
            : 'Still sealing. New partitions appear if that completes in time.';
    const disabled = phase === 'sealing' || position < 0;
    return [
        acting(visit)('Split', split, outcome, { disabled }),
        acting(visit)('Merge with next', merge, outcome, { disabled: disabled || next === undefined }),
    ];
}

/**
 * @param {string} group
 * @param {number} shard
 * @param {Visit} visit
 * @returns {Promise<unknown[]>} A line for each consumer group that has not read the shard to its end.
 */
async function unread(group, shard, visit) {
    /** @type {Details[]} */
    const all = await visit.all(`${visit.cluster}/consumers${query({ group, limit: 1_000 })}`, 'consumers');
    const lines = all.map(async ({ name, lag: total }) => {
        if (total === 0) return null;
        const url = visit.cluster + path`/groups/${group}/consumers/${name}`;
        const { shards = [] } = /** @type {Details} */ (await visit.get(url));
        const lag = shards.find((one) => one.number === shard)?.lag ?? null;
        if (lag === null) return `Consumer group ${name} may not have read all its records.`;
        return lag > 0 && `Consumer group ${name} has not read ${plural(lag, 'record')} of it, and skips them.`;
    });
    return Promise.all(lines);
}

/**
 * @param {string} group
 * @param {number} shard
 * @param {() => Promise<void>} check
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function deleteButton(group, shard, check, visit) {
    const name = `${group}/${shard}`;
    const question = {
        title: `Delete ${name}?`,
        text: 'The brokers delete all its replicas. Its records are lost.',
        fields: [repeat(name)],
        confirm: 'Delete partition',
        danger: true,
        check,
        preview: dependents(() => unread(group, shard, visit)),
        run: () => change('DELETE', visit.cluster + path`/shards/${group}/${shard}`),
        goOn: () => visit.set({ shard: undefined }),
    };
    return acting(visit)('Delete', question, `${name} was deleted.`, { kind: 'danger' });
}

/**
 * @param {Group} group
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function scalingButton(group, visit) {
    const question = {
        title: `Automatic scaling of ${group.name}`,
        text: 'With a target rate, the center splits hot partitions and merges cool ones.',
        fields: SCALING.map(({ name, label, ...others }) =>
            number(name, label, group.settings?.[`placement.${name}`], { required: false, ...others }),
        ),
        confirm: 'Save',
        check: sameTopic(visit.cluster + path`/groups/${group.name}`, group),
        run: (/** @type {unknown} */ _, /** @type {Record<string, string>} */ edited) => {
            const changes = Object.entries(edited).map(([name, value]) => [`placement.${name}`, value || null]);
            const url = visit.cluster + path`/groups/${group.name}`;
            return changes.length > 0 ? change('PATCH', url, { settings: Object.fromEntries(changes) }) : undefined;
        },
    };
    return acting(visit)('Automatic scaling', question, `The scaling of ${group.name} was changed.`);
}
