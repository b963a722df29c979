// @ts-check
// Imports the offsets of a consumer group that has no members.

import { get, path, post, query } from '../api.js';
import { acting } from '../dialog.js';
import { count, listed, plural } from '../words.js';

/**
 * @typedef {{ name: string, size: number }} Imported
 * @typedef {{ group: string, shard: number, offset: number }} Offset
 * @typedef {{ shard: string, start_offset?: number, end_offset?: number }} Partition
 */

/** A line of CSV: the topic with or without quotes, and two numbers. */
const LINE = /^(?:"((?:[^"]|"")+)"|([^",][^,]*)),\s*"?(\d+)"?\s*,\s*"?(\d+)"?\s*$/;
const HEADER = /,[^,]*offset[^,]*$/i;
const PARTITIONS_PER_PAGE = 10_000;

/**
 * @param {import('../visit.js').Visit} visit
 * @returns {HTMLElement}
 */
export function importButton(visit) {
    const hint = 'One line of topic,partition,offset for each partition, such as orders,0,42';
    const question = {
        title: 'Import offsets',
        text: 'They replace the committed ones. The consumer group is created if need be, and must have no members.',
        fields: [
            { name: 'name', label: 'Consumer group', required: true, autocomplete: 'off' },
            { name: 'offsets', label: 'Offsets', hint, lines: 8, required: true },
        ],
        confirm: 'Store offsets',
        review: (/** @type {Record<string, string>} */ { name, offsets }) => review(name, offsetsOf(offsets), visit),
        run: async (/** @type {Record<string, string>} */ { name, offsets: text }) => {
            const offsets = offsetsOf(text);
            await post(visit.cluster + path`/consumers/${name}/offsets`, { offsets });
            return { name, size: offsets.length };
        },
        goOn: (/** @type {Imported} */ { name }) => visit.filter({ consumer: name }),
    };
    const done = (/** @type {Imported} */ { name, size }) => `Stored ${plural(size, 'offset')} in ${name}.`;
    return acting(visit)('Import offsets', question, done, {});
}

/**
 * The harms of an import: offsets outside their partitions' records, and committed offsets that move.
 * @param {string} name
 * @param {Offset[]} offsets
 * @param {import('../visit.js').Visit} visit
 * @returns {Promise<{ harms: string[] }>}
 */
async function review(name, offsets, visit) {
    const topics = [...new Set(offsets.map(({ group }) => group))];
    const [stored, partitions] = await Promise.all([
        /** @type {Promise<{ offsets: Offset[] }>} */ (get(visit.cluster + path`/consumers/${name}/offsets`)),
        Promise.all(topics.map((topic) => partitionsOf(topic, visit))),
    ]);
    const committed = new Map(stored.offsets.map(({ group, shard, offset }) => [`${group}/${shard}`, offset]));
    const bounds = new Map(partitions.flat().map((partition) => [partition.shard, partition]));
    /** @type {Record<string, string[]>} */
    const found = { beyond: [], expired: [], forward: [], back: [] };
    for (const { group, shard, offset } of offsets) {
        const partition = `${group}/${shard}`;
        const { start_offset: start = 0, end_offset: end = Infinity } = bounds.get(partition) ?? {};
        const old = committed.get(partition) ?? offset;
        const move = `${partition} (from ${count(old)} to ${count(offset)})`;
        if (offset > end) found.beyond.push(`${partition} (which ends at ${count(end)})`);
        else if (offset < start) found.expired.push(`${partition} (which starts at ${count(start)})`);
        else if (offset > old) found.forward.push(move);
        else if (offset < old && offset < end) found.back.push(move);
    }
    /** @type {[string, string[]][]} */
    const harms = [
        ['the offset is beyond the end, so the next records are skipped, in', found.beyond],
        ['the record at the offset is already deleted in', found.expired],
        ['unread records are skipped in', found.forward],
        ['records are read again in', found.back],
    ];
    return { harms: harms.filter(([, where]) => where.length > 0).map(([harm, where]) => `${harm} ${listed(where)}`) };
}

/**
 * @param {string} group
 * @param {import('../visit.js').Visit} visit
 * @returns {Promise<Partition[]>}
 */
function partitionsOf(group, visit) {
    const url = `${visit.cluster}/shards${query({ group, offsets: true, limit: PARTITIONS_PER_PAGE })}`;
    return visit.all(url, 'shards').catch((/** @type {{ status?: number }} */ error) => {
        throw error.status === 404 ? new Error(`There is no topic "${group}".`) : error;
    });
}

/**
 * Throws an error that names the first wrong line. Empty lines and a header are skipped.
 * @param {string} text
 * @returns {Offset[]}
 */
function offsetsOf(text) {
    return text.split('\n').flatMap((line, index) => {
        if (/^[\s,]*$/.test(line) || (index === 0 && HEADER.test(line))) return [];
        const [, quoted, plain, shard, offset] = LINE.exec(line) ?? [];
        const group = quoted?.replaceAll('""', '"') ?? plain;
        if (!group) throw new Error(`Line ${index + 1} is not topic,partition,offset with two whole numbers from 0.`);
        if (!Number.isSafeInteger(Number(offset))) {
            throw new Error(`The offset in line ${index + 1} is too large for a browser. Use placement-ctl.`);
        }
        return [{ group, shard: Number(shard), offset: Number(offset) }];
    });
}
