// @ts-check
// What one more failure would cost a cluster.

import { h } from '../dom.js';
import { aliasOf } from '../names.js';
import { count, plural } from '../words.js';

/**
 * @typedef {{ node: number | null, most_leaders: number, leaderless: number, unwritable?: number }} BrokerLoss
 * @typedef {{ domain: string, name: string, unwritable: number }} DomainLoss
 * @typedef {{ shards: number, writable: number, one_more_lost?: BrokerLoss, one_domain_lost?: DomainLoss }} Health
 */

/**
 * @param {{ cluster: string, health: Health }} fleet
 * @returns {HTMLElement | false}
 */
export function exposure({ cluster, health }) {
    const { one_more_lost: next, one_domain_lost: loss, shards } = health;
    const effect = next && ofBroker(next, health, cluster);
    const all = plural(shards, 'partition');
    const sentences = [
        effect && `If one more broker fails, ${effect}.`,
        loss &&
            `If ${loss.domain} ${loss.name} fails, ${count(loss.unwritable)} or more of ${all} stop taking writes.`,
    ].filter(Boolean);
    return sentences.length > 0 && h('p', { class: 'summary' }, h('b', null, `${cluster}: `), sentences.join(' '));
}

/**
 * @param {BrokerLoss} loss
 * @param {Health} health
 * @param {string} cluster
 * @returns {string | null} Null if nothing is left to lose.
 */
function ofBroker({ node, most_leaders: most, leaderless, unwritable = 0 }, { shards, writable }, cluster) {
    if (unwritable > 0) {
        const worst = node === null ? '' : `; the worst case is broker ${aliasOf(node, cluster) ?? node}`;
        return `up to ${count(unwritable)} of ${plural(shards, 'partition')} can stop taking writes${worst}`;
    }
    if (leaderless > 0) return `up to ${plural(leaderless, 'partition')} can be without a leader`;
    if (most === 0 || writable === 0) return null;
    if (writable < shards) return 'the partitions that take writes now go on doing so';
    return `the others take over, and lead at most ${plural(most, 'partition')} each`;
}
