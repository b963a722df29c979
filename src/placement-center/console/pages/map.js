// @ts-check
// The fleet map: racks, their brokers and their shards, colored by trouble or by load.

import { query } from '../api.js';
import { h } from '../dom.js';
import { choice, filter } from '../form.js';
import { matching, searchField } from '../listing.js';
import { link, mark, section } from '../parts.js';
import { PROBLEMS, inContext, isDown } from '../problems.js';
import { loadUsage } from '../usage.js';
import { to } from '../visit.js';
import { count, plural } from '../words.js';
import { about, called } from './broker.js';
import { racks, summary, words } from './brokers.js';
import { copySection, loadCopies } from './copies.js';
import { brokerTile, replicaTiles, tileLegend } from './tiles.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./tiles.js').Broker} Broker
 * @typedef {object} Fleet
 * @property {Broker[]} nodes
 * @property {Record<string, number>} health
 * @property {boolean} isSmall Whether all replicas are drawn, and not only those of the chosen broker.
 * @property {import('./tiles.js').Shard[]} shards
 * @property {number} total
 * @property {import('../usage.js').Usage} usage
 * @property {import('./copies.js').Copies} copies
 */

const CARDS_MAX = 48;
const REPLICAS_MAX = 4_000;
const COLORINGS = ['trouble', 'load'].map((name) => [name, name]);

export default {
    title: 'Fleet map',
    ofBrokers: true,
    every: 3_000,

    /**
     * @param {Visit} visit
     * @returns {Promise<Fleet>}
     */
    async load(visit) {
        const [brokers, health, usage, copies] = await Promise.all([
            /** @type {Promise<Broker[]>} */ (visit.brokers()),
            /** @type {Promise<Fleet['health']>} */ (visit.look(`${visit.cluster}/health`)),
            loadUsage(visit),
            loadCopies(visit),
        ]);
        const nodes = brokers.filter(({ hidden }) => !hidden);
        const replicas = nodes.reduce((sum, node) => sum + node.replicas, 0);
        const isSmall = nodes.length <= CARDS_MAX && replicas <= REPLICAS_MAX;
        const chosen = nodes.find(({ id }) => String(id) === visit.values.node);
        const wanted = query({ node: isSmall ? null : chosen?.id, sort: 'problem', limit: REPLICAS_MAX });
        const page = isSmall || chosen ? await visit.get(`${visit.cluster}/shards${wanted}`) : {};
        return { nodes, health, usage, copies, isSmall, shards: [], total: 0, ...page };
    },

    /**
     * @param {Fleet} fleet
     * @param {Visit} visit
     * @returns {unknown}
     */
    view({ nodes, health, usage, copies, isSmall, shards, total }, visit) {
        if (nodes.length === 0) return h('p', { class: 'none' }, 'No broker of this cluster has registered.');
        const colors = { ...usage, byLoad: visit.values.color === 'load' };
        const chosen = nodes.find(({ id }) => String(id) === visit.values.node);
        const onCards = nodes.length <= CARDS_MAX ? shards.filter(() => isSmall) : undefined;
        const tile = (/** @type {Broker} */ node) => brokerTile(node, onCards, colors, visit);
        const cards = racks(matching(nodes, words, visit)).map(([name, inside]) => rack(name, inside, tile));
        const recolor = (/** @type {string} */ color) => visit.set({ color });
        const cut = total > shards.length && `${count(shards.length)} of ${count(total)}, problems first`;
        return [
            h('p', { class: 'summary row', 'data-key': 'summary' }, summary(nodes), troubles(health)),
            chosen && about(chosen, visit),
            chosen && !isSmall && section(`Partitions of ${called(chosen)}`, cut, replicaTiles(chosen, shards, colors)),
            filter(
                searchField(visit, 'name, state, label …'),
                choice('Color by', COLORINGS, colors.byLoad ? 'load' : 'trouble', recolor),
            ),
            tileLegend(colors.byLoad, isSmall || Boolean(chosen)),
            h('div', { class: 'racks', 'data-key': 'racks' }, cards),
            cards.length === 0 && h('p', { class: 'none' }, 'Nothing matches.'),
            copySection(copies, visit),
        ];
    },
};

/**
 * @param {Fleet['health']} health
 * @returns {HTMLElement[]}
 */
function troubles(health) {
    if (health.error) return [mark('health unknown', 'bad')];
    const found = PROBLEMS.filter(({ code }) => health[code] > 0).map((problem) => inContext(problem, health));
    return found.map(({ code, kind, name }) =>
        link(mark(`${plural(health[code], 'partition')} ${name}`, kind), to('shards', { only: code })),
    );
}

/**
 * @param {string} name
 * @param {Broker[]} nodes
 * @param {(node: Broker) => HTMLElement} tile
 * @returns {HTMLElement}
 */
function rack(name, nodes, tile) {
    const down = nodes.filter(isDown).length;
    const outage = down > 0 ? mark(`${count(down)} of ${count(nodes.length)} down`, 'bad') : null;
    return h(
        'figure',
        { class: 'chart', 'data-key': `rack ${name}` },
        h('figcaption', { class: 'row' }, name ? `Rack ${name}` : 'No rack', outage),
        h('div', { class: 'tiles' }, nodes.map(tile)),
    );
}
