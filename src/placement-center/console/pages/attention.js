// @ts-check
// The overview's notices: the worst first, one line for each cause, with its details folded.

import { h } from '../dom.js';
import { aliasOf, withNames } from '../names.js';
import { fold, intentNotice, link, loading, notice, prose } from '../parts.js';
import { PROBLEMS, excuse, inContext } from '../problems.js';
import * as pulse from '../pulse.js';
import { to } from '../visit.js';
import { listed, plain, plural } from '../words.js';
import { headline, warningsOf } from './warnings.js';

/**
 * @typedef {{ kind: string, text: string, href?: string, details?: unknown[] }} Finding
 * @typedef {Record<'kind' | 'title' | 'state' | 'unit', string> & { node: number | null, remaining: number }} Work
 * @typedef {Work & { reason: string | null, remedy: string | null }} Intent
 * @typedef {{ code: string, severity: string, message: string, remedy: string }} Problem
 * @typedef {{ problems: Problem[], intents: Intent[], nodes_not_serving: number[] } & Record<string, number>} Health
 * @typedef {{ id: number, status: string, maintenance_until_ms: number | null }} Broker
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ cluster: string, health: Health, brokers: Broker[], consumers: Consumer[] | null }} Fleet
 * @typedef {{ corruption: string | null, alarms: unknown[] }} Integrity
 * @typedef {{ member: object, error?: string, status?: { integrity?: Integrity } }} Member
 */

const KINDS = ['bad', 'warn', ''];
/** Problems that have a line from another part of the report. */
const COVERED = ['brokers_down', 'blocked', ...PROBLEMS.map(({ code }) => code)];
/** @type {Record<string, string>} The page for a problem, unless that is Brokers. */
const PAGES = { overloaded: 'load', too_hot: 'load', load_unknown: 'load', paused: 'moves', not_split: 'groups' };
/** The state and the remedy of the brokers that do not serve, by their `excuse`. */
const OUTAGES = {
    down: ['warn', 'not serving', 'Start each broker that is down. Drain and remove one that will not return.'],
    registered: ['', 'catching up after a start', 'A broker serves once it has the state of the cluster.'],
    maintenance: ['', 'down for maintenance', 'A broker keeps its replicas until its maintenance ends.'],
    removed: ['warn', 'removed, with replicas yet to be replaced', 'Other brokers take them, as far as there is room.'],
};

/**
 * @param {{ kv: { over_quota: boolean } }} own
 * @param {Member[]} members
 * @param {{ fleets: Fleet[], error?: Error, incomplete?: boolean } | undefined} brokers
 * @returns {HTMLElement}
 */
export function attention(own, members, brokers) {
    const fleets = brokers?.fleets.filter(({ health }) => !health.error) ?? [];
    const found = [
        ...ofCenter(own.kv.over_quota, members),
        ...fleets.flatMap(ofBrokers),
        ...PROBLEMS.flatMap((problem) => fleets.flatMap((fleet) => ofShards(inContext(problem, fleet.health), fleet))),
        ...fleets.flatMap(ofOthers),
        ...fleets.flatMap(ofConsumers),
    ];
    const error = brokers?.error ?? /** @type {Error | null} */ (pulse.trouble);
    if (error) found.push({ kind: 'bad', text: `Health is unknown: ${error.message}` });
    found.sort((one, other) => KINDS.indexOf(one.kind) - KINDS.indexOf(other.kind));
    const lines = found.map(({ kind, text, href, details = [] }) => {
        const line = details.length > 0 ? fold(prose(text), details) : h('p', null, prose(text));
        return notice(kind, line, href && link('View', href));
    });
    const calm = brokers?.incomplete ? 'Nothing that you may read needs attention.' : 'Nothing needs attention.';
    const quiet = brokers && members.length > 0 ? notice('good', calm) : loading();
    return h('div', { class: 'attention', 'data-key': 'attention' }, lines.length > 0 ? lines : quiet);
}

/**
 * @param {boolean} isOverQuota
 * @param {Member[]} members
 * @returns {Finding[]}
 */
function ofCenter(isOverQuota, members) {
    const found = [];
    if (members.length > 0 && pulse.leader() === null) {
        const text = 'The center has no leader: writes fail until a majority of its members is running.';
        found.push({ kind: 'bad', text });
    }
    if (isOverQuota) {
        const text = 'The store is over its quota and refuses to grow: compact, delete, or raise the quota.';
        found.push({ kind: 'bad', text });
    }
    if (members.some(({ status }) => status?.integrity?.corruption || status?.integrity?.alarms.length)) {
        found.push({ kind: 'bad', text: 'An alarm is active, or a member is corrupt: run placement-ctl doctor.' });
    }
    const down = members.filter(({ error }) => error);
    if (down.length > 0) {
        const names = down.map(({ member }) => pulse.called(member));
        const details = down.map(({ error }, at) => h('p', null, prose(`${names[at]}: ${error}`)));
        const text = `${plural(down.length, 'member')} not responding: ${listed(names)}`;
        found.push({ kind: 'warn', text, details });
    }
    return found;
}

/**
 * @param {Fleet} fleet
 * @returns {Finding[]}
 */
function ofBrokers({ cluster, health, brokers }) {
    const byId = new Map(brokers.map((broker) => [broker.id, broker]));
    const byCause = Map.groupBy(health.nodes_not_serving, (node) => excuse(byId.get(node) ?? {}) ?? 'down');
    return [...byCause].map(([cause, down]) => {
        const [kind, state, remedy] = OUTAGES[cause];
        const names = down.map((node) => aliasOf(node, cluster) ?? node);
        const subject = down.length > 1 ? `brokers ${listed(names)} are` : `broker ${names[0]} is`;
        const repairs = health.intents.filter((work) => followsFromOutage(work, down));
        const details = [h('p', null, remedy), ...repairs.map((intent) => intentNotice({ ...intent, cluster }))];
        return { kind, text: `${cluster}: ${subject} ${state}`, href: to('brokers', { cluster }), details };
    });
}

/**
 * @param {Intent} intent
 * @param {number[]} down
 * @returns {boolean}
 */
function followsFromOutage({ kind, node }, down) {
    return kind === 'repair' && down.some((broker) => broker === node);
}

/**
 * @param {(typeof PROBLEMS)[number]} problem
 * @param {Fleet} fleet
 * @returns {Finding[]}
 */
function ofShards({ code, kind, text }, { cluster, health }) {
    if (!health[code]) return [];
    const reported = health.problems.filter((problem) => problem.code === code);
    const details = (kind ? reported : []).map(({ message, remedy }) =>
        h('p', null, prose(withNames(`${message}: ${remedy}`, cluster))),
    );
    const href = to('shards', { cluster, only: code });
    return [{ kind, text: `${cluster}: ${plural(health[code], 'partition')} ${text}`, href, details }];
}

/**
 * The remaining problems, and work in progress by kind and state.
 * @param {Fleet} fleet
 * @returns {Finding[]}
 */
function ofOthers({ cluster, health }) {
    const problems = health.problems.filter(({ code }) => !COVERED.includes(code));
    const intents = health.intents.filter((intent) => !followsFromOutage(intent, health.nodes_not_serving));
    const similar = Map.groupBy(intents, ({ kind, state }) => `${kind} ${state}`);
    return [
        ...problems.map(({ code, severity, message, remedy }) => ({
            kind: severity === 'critical' ? 'bad' : 'warn',
            text: `${cluster}: ${withNames(message, cluster)}`,
            href: to(PAGES[code] ?? 'brokers', { cluster }),
            details: [h('p', null, prose(withNames(remedy, cluster)))],
        })),
        ...[...similar.values()].map((all) => {
            const [{ kind, state }] = all;
            const title = withNames(all[0].title, cluster);
            return {
                kind: state === 'blocked' ? 'warn' : '',
                text: `${cluster}: ${all.length > 1 ? plural(all.length, `${plain(kind)} task`) : title}: ${state}`,
                details: all.map((intent) => intentNotice({ ...intent, cluster })),
            };
        }),
    ];
}

/**
 * @param {Fleet} fleet
 * @returns {Finding[]}
 */
function ofConsumers({ cluster, consumers }) {
    const href = to('consumers', { cluster });
    if (!consumers) return [{ kind: '', text: `${cluster}: the lag of consumer groups is unknown`, href }];
    return warningsOf(consumers).map((warning) => {
        const [{ name, group }] = warning.affected;
        const isOne = warning.affected.every((consumer) => consumer.name === name);
        const topic = warning.affected.length === 1 ? group : undefined;
        return {
            kind: warning.kind,
            text: `${cluster}: ${headline(warning)}`,
            href: isOne ? to('consumers', { cluster, topic, consumer: name }) : href,
            details: [h('p', null, prose(warning.remedy))],
        };
    });
}
