// @ts-check
// Resets or deletes a consumer group and evicts its members, in one topic or in all.

import { asNumber, path, post } from '../api.js';
import { acting } from '../dialog.js';
import { repeat } from '../form.js';
import { TIME_HINT, readTime } from '../times.js';
import { count, listed, plural } from '../words.js';
import { consumerUrl } from './consumer.js';
import { resetPreview } from './preview.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {import('./subscription.js').Program} Program
 * @typedef {{ name: string, label: string, options: string[][], value?: string }} Choice
 */

/** As many as a browser sends to one server. */
const PARALLEL = 6;
const TARGETS = [
    ['earliest', 'The first record'],
    ['latest', 'The end'],
    ['time', 'A time'],
    ['offset', 'An offset'],
];

/**
 * @param {Consumer[]} topics
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function resetButton(topics, visit) {
    const send = /** @type {import('./preview.js').Send} */ (
        (consumer, body) => post(`${consumerUrl(consumer, visit)}/reset`, body)
    );
    /** @type {import('./preview.js').Shown | null} */
    let shown = null;
    const question = {
        title: `Reset the offsets of ${topics[0].name}?`,
        text: 'Its members skip or repeat records, and go on from the new offsets that are shown below.',
        fields: [
            topicChoice(topics, visit.values.topic),
            { name: 'target', label: 'Move to', options: TARGETS },
            { name: 'time', label: 'Time', hint: TIME_HINT, autocomplete: 'off' },
            { name: 'offset', label: 'Offset', kind: 'number', min: 0 },
            { name: 'shard', label: 'Only this partition', kind: 'number', min: 0, placeholder: 'all' },
        ],
        confirm: 'Reset offsets',
        danger: true,
        preview: (/** @type {HTMLFormElement} */ form, /** @type {(isReady: boolean) => void} */ setReady) => {
            const onShown = (/** @type {typeof shown} */ newest) => {
                shown = newest;
                setReady(Boolean(newest));
            };
            return resetPreview(form, (given) => resetOf(topics, given), send, onShown);
        },
        run: async () => {
            const { targets, error, renew } = /** @type {import('./preview.js').Shown} */ (shown);
            try {
                if (!targets) throw error;
                return await inTopics([...targets.keys()], '', (consumer) => resetExactly(consumer, targets, visit));
            } catch (failure) {
                renew();
                throw failure;
            }
        },
    };
    const done = (/** @type {number} */ number) => `The offsets are reset in ${plural(number, 'topic')}.`;
    return acting(visit)('Reset', question, done, {});
}

/**
 * @param {Consumer} consumer
 * @param {import('./preview.js').Targets} targets
 * @param {Visit} visit
 * @returns {Promise<unknown>}
 */
function resetExactly(consumer, targets, visit) {
    const offsets = targets.get(consumer)?.map(({ shard, offset }) => ({ shard, offset: asNumber(offset) }));
    return post(`${consumerUrl(consumer, visit)}/reset-exactly`, { id: consumer.id, offsets });
}

/**
 * The reset that the fields ask for. Throws an error that says what to correct.
 * @param {Consumer[]} topics
 * @param {Record<string, string>} given
 * @returns {import('./preview.js').Reset}
 */
function resetOf(topics, { topic, target, time, offset, shard }) {
    if (Boolean(time) !== (target === 'time') || Boolean(offset) !== (target === 'offset')) {
        throw new Error('Fill in the time or the offset if you move to it, and only then.');
    }
    if (!topic && (offset || shard)) throw new Error('Choose one topic for an offset or a partition.');
    const timeMs = time ? readTime(time, Date.now()) : undefined;
    const exact = time ? { time_ms: timeMs } : offset && { offset: Number(offset) };
    const body = { to: exact || target, shard: shard ? Number(shard) : null };
    return { topics: topics.filter(({ group }) => !topic || group === topic), body, timeMs };
}

/**
 * @param {Program} program
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function evictButton({ name, memberships }, visit) {
    const active = Map.groupBy(
        memberships.filter(({ evicted }) => !evicted),
        ({ consumer }) => consumer,
    );
    const evict = (/** @type {Consumer} */ consumer) => {
        const url = `${consumerUrl(consumer, visit)}/evict`;
        return Promise.all((active.get(consumer) ?? []).map(({ id }) => post(url, { member: id }).catch(unlessGone)));
    };
    const question = {
        title: `Evict ${name}?`,
        text: 'The others repeat what it has not committed. It joins again when it polls.',
        fields: [topicChoice([...active.keys()])],
        confirm: 'Evict member',
        run: (/** @type {{ topic: string }} */ { topic }) => inTopics([...active.keys()], topic, evict),
    };
    return acting(visit)('Evict', question, 'Its partitions move when its lease has expired.', {});
}

/**
 * @param {Consumer[]} topics
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function deleteButton(topics, visit) {
    const [{ name }] = topics;
    const remove = async (/** @type {{ topic: string }} */ { topic }) => {
        const ids = topics.filter(({ group }) => !topic || group === topic).map(({ id }) => id);
        await post(visit.cluster + path`/consumers/${name}/delete`, { ids });
        return ids.length;
    };
    const read = topics.filter(({ members }) => members.length > 0).map(({ group }) => group);
    const question = {
        title: `Delete ${name}?`,
        text: [
            'Its committed offsets are lost, and the records stay.',
            read.length > 0 && `It has members in ${listed(read)}. Stop them first.`,
        ],
        fields: [topicChoice(topics, visit.values.topic), repeat(name)],
        confirm: 'Delete consumer group',
        danger: true,
        run: remove,
        goOn: (/** @type {number} */ deleted) =>
            visit.filter({ topic: undefined, consumer: deleted < topics.length ? name : undefined }),
    };
    const done = (/** @type {number} */ number) => `${name} was deleted in ${plural(number, 'topic')}.`;
    return acting(visit)('Delete', question, done, { kind: 'danger' });
}

/** @param {Error & { status?: number }} error */
function unlessGone(error) {
    if (error.status !== 404) throw error;
}

/**
 * @param {Consumer[]} topics
 * @param {string} [value]
 * @returns {Choice}
 */
function topicChoice(topics, value) {
    const all = topics.length > 1 ? [['', `All ${plural(topics.length, 'topic')}`]] : [];
    return { name: 'topic', label: 'Topic', value, options: [...all, ...topics.map(({ group }) => [group, group])] };
}

/**
 * Acts on each topic, also after a failure, and then throws the first one with the topics that it has failed in.
 * @param {Consumer[]} topics
 * @param {string} only The name of one topic; empty for all.
 * @param {(consumer: Consumer) => Promise<unknown>} act
 * @returns {Promise<number>} The number of topics.
 */
async function inTopics(topics, only, act) {
    const chosen = topics.filter(({ group }) => !only || group === only);
    const queue = chosen.values();
    /** @type {Map<string, Error>} */
    const failures = new Map();
    const work = async () => {
        for (const consumer of queue) await act(consumer).catch((error) => failures.set(consumer.group, error));
    };
    await Promise.all(Array.from({ length: PARALLEL }, work));
    const [first] = failures.values();
    if (!first) return chosen.length;
    if (chosen.length > 1) {
        const done = `Done in ${count(chosen.length - failures.size)} of ${plural(chosen.length, 'topic')}`;
        first.message = `${done}. Failed in ${listed([...failures.keys()])}: ${first.message}`;
    }
    throw first;
}
