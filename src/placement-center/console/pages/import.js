// @ts-check
// Imports the offsets of a consumer group that has no members.

import { path, post } from '../api.js';
import { acting } from '../dialog.js';
import { plural } from '../words.js';

/** @typedef {{ name: string, count: number }} Imported */

/** A line of CSV: the topic with or without quotes, and two numbers. */
const LINE = /^(?:"((?:[^"]|"")+)"|([^",][^,]*)),\s*"?(\d+)"?\s*,\s*"?(\d+)"?\s*$/;
const HEADER = /,[^,]*offset[^,]*$/i;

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
        run: async (/** @type {Record<string, string>} */ { name, offsets: text }) => {
            const offsets = offsetsOf(text);
            await post(visit.cluster + path`/consumers/${name}/offsets`, { offsets });
            return { name, count: offsets.length };
        },
        goOn: (/** @type {Imported} */ { name }) => visit.filter({ consumer: name }),
    };
    const done = (/** @type {Imported} */ { name, count }) => `Stored ${plural(count, 'offset')} in ${name}.`;
    return acting(visit)('Import offsets', question, done, {});
}

/**
 * Throws an error that names the first wrong line. Empty lines and a header are skipped.
 * @param {string} text
 * @returns {{ group: string, shard: number, offset: number }[]}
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
