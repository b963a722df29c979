// @ts-check
// The tiles of the fleet map, one for each broker and each replica, and their colors.

import { h } from '../dom.js';
import { PROBLEMS, isBeingCopied, isDown } from '../problems.js';
import { shardLoad } from '../usage.js';
import { heatClass, percent } from '../utilization.js';
import { to } from '../visit.js';
import { plural } from '../words.js';
import { called, marks } from './broker.js';

/**
 * @typedef {{ id: number, status: string, hidden: boolean, replicas: number, leaders: number }} Broker
 * @typedef {object} Shard
 * @property {string} shard
 * @property {number | null} leader
 * @property {number[]} replicas
 * @property {number[]} learners
 * @property {number[]} isr
 * @property {string} [problem]
 * @typedef {import('../usage.js').Usage & { byLoad: boolean }} Colors
 */

const TROUBLES = ['bad', 'warn', 'busy'];
const LEGEND_SHARES = [0, 0.2, 0.4, 0.6, 0.8, 1];
const TROUBLE_LEGEND = [
    ['calm', 'no known problem'],
    ['busy', 'draining or copying'],
    ['warn', 'needs attention'],
];

/**
 * A card with the broker's replicas, or only a square if `shards` are not given.
 * @param {Broker} node
 * @param {Shard[] | undefined} shards
 * @param {Colors} colors
 * @param {import('../visit.js').Visit} visit
 * @returns {HTMLElement}
 */
export function brokerTile(node, shards, colors, visit) {
    const peak = isDown(node) ? undefined : colors.peaks.get(node.id);
    const states = marks(node).filter(Boolean);
    const trouble = TROUBLES.find((kind) => states.some((mark) => mark.classList.contains(kind)));
    const load = peak ? `${peak.name} ${percent(peak.permille)}` : 'load unknown';
    const figures = `${plural(node.replicas, 'replica')} · leads ${node.leaders} · ${load}`;
    const kind = color(trouble, peak && peak.permille / 1_000, colors);
    const title = `${called(node)}: ${states.map((mark) => mark.textContent).join(', ')} · ${figures}`;
    const target = { href: visit.at({ node: node.id }), 'aria-current': visit.values.node === `${node.id}` && 'true' };
    const square = h('a', { ...target, class: `tile ${kind}`, title });
    if (!shards) return square;
    return h(
        'div',
        { class: 'host', 'data-key': `broker ${node.id}` },
        h('p', { class: 'row' }, square, h('a', target, h('b', null, called(node))), states),
        h('small', null, figures),
        replicaTiles(node, shards, colors),
    );
}

/**
 * The shards that it leads come first. The Partitions page has the same links for the keyboard.
 * @param {Broker} node
 * @param {Shard[]} shards
 * @param {Colors} colors
 * @returns {HTMLElement}
 */
export function replicaTiles(node, shards, colors) {
    const [top] = colors.hottest.values();
    const own = shards.filter(({ replicas, learners }) => replicas.includes(node.id) || learners.includes(node.id));
    own.sort((one, other) => Number(other.leader === node.id) - Number(one.leader === node.id));
    const tiles = own.map((shard) => {
        const [role, trouble] = roleOf(node, shard);
        const problem = isBeingCopied(shard) ? undefined : PROBLEMS.find(({ code }) => code === shard.problem);
        const hot = isDown(node) ? undefined : colors.hottest.get(shard.shard);
        const worst = TROUBLES.find((kind) => kind === trouble || kind === problem?.kind);
        const kind = color(trouble === 'busy' ? trouble : worst, hot && hot.permille / (top.permille || 1), colors);
        const title = [shard.shard, role, problem?.name, shardLoad(hot)].filter(Boolean).join(' · ');
        const shape = shard.leader === node.id ? '' : 'follows';
        const href = to('shards', { shard: shard.shard });
        return h('a', { class: `tile ${kind} ${shape}`, href, title, tabindex: -1 });
    });
    return h('div', { class: 'tiles replicas' }, tiles);
}

/**
 * @param {Broker} node
 * @param {Shard} shard
 * @returns {[role: string, trouble?: string]}
 */
function roleOf(node, { leader, learners, isr }) {
    if (isDown(node)) return ['broker not serving', 'bad'];
    if (learners.includes(node.id)) return ['being copied', 'busy'];
    if (leader === node.id) return ['leader'];
    return isr.includes(node.id) ? ['in sync'] : ['not in sync', 'warn'];
}

/**
 * A failure shows in both colorings.
 * @param {string | undefined} trouble
 * @param {number | undefined} share
 * @param {Colors} colors
 * @returns {string}
 */
function color(trouble, share, { byLoad }) {
    if (!byLoad || trouble === 'bad') return trouble ?? 'calm';
    return share === undefined ? 'unknown' : heatClass(share);
}

/**
 * @param {boolean} byLoad
 * @param {boolean} hasReplicas
 * @returns {HTMLElement}
 */
export function tileLegend(byLoad, hasReplicas) {
    const shades = LEGEND_SHARES.map((share) => [heatClass(share), percent(share * 1_000)]);
    const entries = [...(byLoad ? [...shades, ['unknown', 'unknown']] : TROUBLE_LEGEND), ['bad', 'down or failing']];
    const scale = byLoad ? ' Partitions are shaded relative to the hottest.' : '';
    const hint = hasReplicas ? `Squares lead, dots follow.${scale}` : 'Choose a broker to see its partitions.';
    const samples = entries.map(([kind, text]) => h('span', { class: 'row' }, h('i', { class: `tile ${kind}` }), text));
    return h('p', { class: 'legend' }, samples, h('span', { class: 'dim' }, hint));
}
