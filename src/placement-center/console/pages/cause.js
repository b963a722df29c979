// @ts-check
// Why a shard has a problem, and the safe remedy.

import { h } from '../dom.js';
import { notice, sentence } from '../parts.js';
import { PROBLEMS, excuse, isBeingCopied, isDown } from '../problems.js';
import { listed } from '../words.js';

/**
 * @typedef {{ node: number, role: string, status: string, maintenance_until_ms?: number | null }} Replica
 * @typedef {object} Shard
 * @property {number | null} leader
 * @property {number[]} isr
 * @property {number[]} elr
 * @property {number[]} learners
 * @property {boolean} recovering
 * @property {string} [problem]
 * @property {string} [state]
 * @property {string} [detail]
 */

/**
 * @param {Shard} shard
 * @param {Replica[]} replicas
 * @param {boolean} isAssigned Whether it belongs to an assignment group.
 * @returns {HTMLElement | null}
 */
export function cause(shard, replicas, isAssigned) {
    const problem = PROBLEMS.find(({ code }) => code === shard.problem);
    if (!problem) return null;
    if (isBeingCopied(shard)) return notice('', 'A new replica is being copied. Nothing needs to be done.');
    const down = replicas.filter((replica) => replica.role !== 'learner' && isDown(replica));
    const names = listed(down.map(({ node }) => node));
    const causes = [
        shard.leader === null ? `No ${isAssigned ? 'owner' : 'leader'}.` : `The partition is ${problem.name}.`,
        down.length > 0 && (down.length > 1 ? `Brokers ${names} are down.` : `Broker ${names} is down.`),
        shard.detail && `It is ${shard.state} on ${shard.detail}`,
    ];
    const headline = h('b', null, sentence(causes.filter(Boolean).join(' ')));
    const advice = sentence(remedy(shard, down, isAssigned));
    return notice(problem.kind, h('div', null, h('p', null, headline), h('p', null, advice)));
}

/**
 * @param {Shard} shard
 * @param {Replica[]} down
 * @param {boolean} isAssigned
 * @returns {string}
 */
function remedy({ leader, isr, elr, recovering, detail }, down, isAssigned) {
    const startable = down.filter(({ status }) => status !== 'removed').map(({ node }) => node);
    const complete = startable.filter((node) => isr.includes(node) || elr.includes(node));
    if (leader === null && isAssigned) return 'Start a broker that may own it. The reasons for each are below.';
    if (leader === null && complete.length > 0) {
        return `Start broker ${listed(complete, 'disjunction')}, which has every committed record.`;
    }
    if (detail) return 'That broker’s log has more.';
    const failed = down.filter((replica) => !excuse(replica)).map(({ node }) => node);
    if (failed.length > 0) return `Start broker ${listed(failed)}.`;
    const planned = down.filter((replica) => excuse(replica) === 'maintenance').map(({ node }) => node);
    if (planned.length > 0) return `It recovers once broker ${listed(planned)} is back from its maintenance.`;
    if (leader === null) return 'No replica can lead now. The reasons for each are below.';
    return recovering ? 'Wait for the leader to recover.' : 'Replicas are missing or behind. The reasons are below.';
}
