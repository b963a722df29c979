// Looks at the center every two seconds for as long as the console is seen, and remembers the last minutes for the
// charts. One question for all pages: whoever wants to know subscribes.

import { get } from './api.js';

const EVERY_MS = 2_000;
/** Longer than a member waits for the status of the others. */
const TIMEOUT_MS = 8_000;
/** Samples that are kept: five minutes. */
const KEPT = 150;

/** The newest last. Each has the time, and the members as `GET /v1/status?all=true` tells of them. */
export const samples = [];

/** Why the last question had no answer; null: it had. */
export let trouble = null;

const listeners = new Set();

/** Calls `listener` after each look. Returns what ends that. */
export function subscribe(listener) {
    listeners.add(listener);
    return () => listeners.delete(listener);
}

/** Looks now, and from then on. */
export async function start() {
    for (;;) {
        if (!document.hidden) await look();
        await new Promise((wake) => setTimeout(wake, EVERY_MS));
    }
}

/** Looks once. */
export async function look() {
    try {
        const { members } = await get('/v1/status?all=true', AbortSignal.timeout(TIMEOUT_MS));
        samples.push({ time: performance.now(), members });
        samples.splice(0, samples.length - KEPT);
        trouble = null;
    } catch (error) {
        // Every user may read the status, so the user no longer exists.
        if (error.code === 'permission_denied') error.code = 'user_deleted';
        trouble = error;
    }
    for (const listener of listeners) listener();
}

/** Whether the member that serves the console does not answer. */
export function isSilent() {
    return trouble?.code === 'unreachable';
}

/** The newest sample, if there is one. */
export function newest() {
    return samples.at(-1);
}

/** The number of the leader that a majority names; null: there is none. */
export function leader() {
    const votes = new Map();
    const voters = (newest()?.members ?? []).filter(({ member }) => member.role !== 'learner');
    for (const { status } of voters) {
        if (status?.leader) votes.set(status.leader, (votes.get(status.leader) ?? 0) + 1);
    }
    const [best] = [...votes].sort((one, other) => other[1] - one[1]);
    return best && best[1] > voters.length / 2 ? best[0] : null;
}

/** How a member is called. The default alias says no more than the id. */
export function called(member) {
    return member.alias && member.alias !== `node-${member.id}` ? member.alias : `member ${member.id}`;
}
