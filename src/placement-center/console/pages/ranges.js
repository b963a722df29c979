// @ts-check
// The key ranges of an elastic group: their history, and the open shards.

import { path, query } from '../api.js';
import { h } from '../dom.js';
import { broker, shard as shardLink } from '../links.js';
import { pager, part } from '../pager.js';
import { mark, section, sentence } from '../parts.js';
import { table } from '../table.js';
import { loadUsage, shardLoad } from '../usage.js';
import { plural } from '../words.js';
import { keyShare, lineagePicture } from './lineage.js';
import { reshardButtons, scalingButton } from './reshard.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./reshard.js').Group} Group
 * @typedef {import('./lineage.js').Shard} Shard
 * @typedef {{ open: Shard[], sealed: Shard[], hottest: import('../usage.js').Usage['hottest'] }} Ranges
 */

/** How many shards are loaded beyond the number of open ones. */
const HISTORY = 60;
/** How many open shards that are older than those are loaded, with one request each. */
const OLD_OPEN_MAX = 20;
const SHARE = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

/**
 * @param {Group} group
 * @param {Visit} visit
 * @returns {Promise<Ranges>}
 */
export async function loadRanges({ name, elastic }, visit) {
    const limit = elastic.open.length + HISTORY;
    const skipped = Math.max(...elastic.open.map(({ number }) => number)) - limit;
    const after = elastic.sealed > HISTORY ? `${name}/${skipped}` : null;
    const url = `${visit.cluster}/shards${query({ group: name, after, limit })}`;
    const [page, { hottest }] = await Promise.all([visit.get(url), loadUsage(visit)]);
    const { shards } = /** @type {{ shards: Shard[] }} */ (page);
    const byNumber = new Map(shards.map((shard) => [shard.lineage.number, shard]));
    const old = elastic.open.filter(({ number }) => !byNumber.has(number)).slice(0, OLD_OPEN_MAX);
    const requests = old.map(({ number }) => visit.get(visit.cluster + path`/shards/${name}/${number}`));
    for (const shard of /** @type {Shard[]} */ (await Promise.all(requests))) byNumber.set(shard.lineage.number, shard);
    const open = elastic.open.map(
        (range) => byNumber.get(range.number) ?? { shard: `${name}/${range.number}`, lineage: range },
    );
    // A shard may have been sealed since the group was read.
    const sealed = [...byNumber.values()].filter(({ lineage }) => lineage.phase === 'sealed');
    return { open: open.filter((shard) => !sealed.includes(shard)), sealed, hottest };
}

/**
 * @param {Group} group
 * @param {Ranges} ranges
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function rangeSection(group, { open, sealed, hottest }, visit) {
    const { rows, next } = part(visit, open);
    const older = group.elastic.sealed - sealed.length;
    /** @type {{ name: string, align?: string, cell: (shard: Shard) => unknown }[]} */
    const columns = [
        { name: 'Open partition', cell: title },
        { name: 'Keys', align: 'number', cell: ({ lineage }) => `${SHARE.format(100 * keyShare(lineage))} %` },
        { name: 'Leader', cell: leader },
        { name: 'Origin', cell: ({ lineage }) => sentence(lineage.reason || '–') },
        { name: 'Load', align: 'number', cell: ({ shard }) => shardLoad(hottest.get(shard)) ?? '–' },
        {
            name: '',
            align: 'tools',
            cell: ({ lineage }) => reshardButtons(group, lineage.number, lineage.phase, visit),
        },
    ];
    const key = (/** @type {Shard} */ { shard }) => shard;
    const none = 'No open partitions.';
    return section(
        'Key ranges over time',
        scalingButton(group, visit),
        lineagePicture([...sealed, ...open]),
        older > 0 && h('p', { class: 'more' }, `Not drawn: ${plural(older, 'older sealed partition')}.`),
        table({ label: 'Open partitions', rows, columns, key, none, small: false, chosen: null }),
        pager(visit, next),
    );
}

/**
 * @param {Shard} shard
 * @returns {unknown[]}
 */
function title({ shard, lineage: { phase, obstacle } }) {
    return [
        shardLink(shard),
        phase === 'sealing' && [' ', mark(phase, 'busy')],
        obstacle && [' ', mark('not split', 'warn'), h('small', { class: 'below' }, sentence(obstacle))],
    ];
}

/**
 * @param {Shard} shard
 * @returns {unknown}
 */
function leader({ leader: node }) {
    if (node === undefined) return '–';
    return node === null ? mark('none', 'bad') : broker(node);
}
