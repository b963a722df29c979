// A visit to a page: its address, what it has loaded, and how it is brought up to date.

import { getLastKnown, path, query } from './api.js';
import { h, show } from './dom.js';
import { aliasOf, learnNames, loadNames, selectNames } from './names.js';
import { loading, notice, problem } from './parts.js';
import * as pulse from './pulse.js';
import { span } from './words.js';

export const NO_BROKERS =
  'No broker has registered yet. See docs/reference/placement.md, or run make demo to start six.';
export const NO_ACCESS =
  'You may not read any broker cluster. Ask root for read access: placement-ctl role grant-cluster ROLE read CLUSTER';

/** Reads `#/shards?only=unavailable`. */
export function address() {
    const [name, text = ''] = location.hash.replace(/^#\/?/, '').split('?');
    return { name, values: Object.fromEntries(new URLSearchParams(text)) };
}

/** The address of a page. The broker cluster that is looked at stays the same. */
export function to(name, values = {}) {
    const { cluster } = address().values;
    return `#/${name}${query({ cluster, ...values })}`;
}

export class Visit {
    #page;
    #place;
    #gone = new AbortController();
    /** What was loaded, and for which values. */
    #told;
    #failure = null;
    /** The age of what is being loaded, if the member has no leader. */
    #age;
    #loading = null;
    /** Whether there are clusters that the user may not read. */
    #hidesClusters = false;

    /** `place` is where the page is shown. */
    constructor(page, place, values) {
        this.#page = page;
        this.#place = place;
        /** What the address says behind the question mark. */
        this.values = values;
        /** What the page remembers until somebody goes elsewhere. */
        this.kept = {};
    }

    /** Aborted when somebody goes elsewhere. */
    get signal() {
        return this.#gone.signal;
    }

    get(path) {
        return getLastKnown(path, this.signal, (age) => {
            this.#age = age;
        });
    }

    /** The same, where a refusal belongs beside what else the page shows: as `error`. */
    async look(path) {
        try {
            return await this.get(path);
        } catch (error) {
            if (this.signal.aborted || error.asksWho) throw error;
            return { error };
        }
    }

    /** The entries `name` of all pages of a list. */
    async all(path, name) {
        const page = await this.get(path);
        return page.next ? page[name].concat(await this.all(page.next, name)) : page[name];
    }

    /** The brokers of the cluster, by distinct names. A member without a leader has only their last known states. */
    async brokers() {
        const { nodes } = await this.get(`${this.cluster}/nodes`);
        const { cluster } = this.values;
        learnNames(cluster, nodes);
        const isLastKnown = this.#age !== undefined;
        return nodes.map((node) => ({ ...node, alias: aliasOf(node.id, cluster) ?? '', isLastKnown }));
    }

    /** The path of the broker cluster that is looked at. */
    get cluster() {
        return path`/v1/clusters/${this.values.cluster}`;
    }

    /** Loads and shows, again and again. */
    async stay() {
        while (!this.signal.aborted) {
            if (!document.hidden) await this.refresh();
            await new Promise((wake) => setTimeout(wake, this.#page.every ?? 5_000));
        }
    }

    leave() {
        this.#gone.abort();
        this.#page.leave?.(this);
    }

    /** Loads what the page shows and shows it. Who asks while that is under way waits for the next round. */
    async refresh() {
        this.#markBusy();
        const before = this.#loading;
        const loading = (async () => {
            await before;
            await this.#load();
        })();
        this.#loading = loading;
        await loading;
    }

    async #load() {
        if (this.signal.aborted) return;
        try {
            this.#age = undefined;
            const hasPlace = await this.#hasPlace();
            const { values } = this;
            const names = hasPlace && this.#page.ofBrokers && loadNames(values.cluster);
            const data = hasPlace ? await this.#page.load(this) : null;
            await names;
            this.#told = { data, values, age: this.#age, time: performance.now() };
            this.#failure = null;
        } catch (error) {
            if (this.signal.aborted) return;
            if (error.asksWho) document.dispatchEvent(new CustomEvent('who', { detail: error }));
            this.#failure = error;
            // The user may no longer see what was loaded before.
            if (error.status === 403) this.#told = undefined;
        }
        this.draw();
    }

    /** Whether there is what the page is about. Brokers may come while somebody waits for them. */
    async #hasPlace() {
        if (!this.#page.ofBrokers || this.values.cluster) return true;
        const { clusters, incomplete } = await this.get('/v1/clusters');
        this.#hidesClusters = incomplete;
        this.values.cluster = clusters[0]?.cluster;
        if (this.values.cluster) history.replaceState(null, '', this.at());
        return clusters.length > 0;
    }

    /** Shows what is known. */
    draw() {
        if (this.signal.aborted) return;
        selectNames(this.#page.ofBrokers ? this.values.cluster : '');
        this.#place.classList.toggle('outdated', this.isOutdated);
        show(this.#place, this.#warning(), this.#content());
        this.#markBusy();
    }

    /** Whether what is shown may be out of date. */
    get isOutdated() {
        return pulse.isSilent() || Boolean(this.#failure) || this.#told?.age !== undefined;
    }

    /** Why nothing can be changed now, if that is known. */
    get obstacle() {
        if (pulse.isSilent()) return 'This member is not responding';
        return this.#lacksLeader() ? 'Nothing can be changed while this member reaches no leader' : null;
    }

    /** Whether what is shown is the last known state of a member without a leader. */
    #lacksLeader() {
        const isRefused = ['no_leader', 'leader_changed', 'timed_out'].includes(this.#failure?.code);
        return this.#failure ? isRefused && Boolean(this.#told?.data) : this.#told?.age !== undefined;
    }

    /** Why what is shown is not current. */
    #warning() {
        if (pulse.isSilent()) return problem(pulse.trouble);
        if (!this.#lacksLeader()) return this.#failure && problem(this.#failure);
        const age = (this.#told.age ?? 0) + performance.now() - this.#told.time;
        const when = Number.isNaN(age) ? 'from before its start' : `from ${span(age)} ago`;
        return notice('bad', `This member reaches no leader. This is its last known state, ${when}.`);
    }

    /** Dims what is shown while the answer to another choice is on its way. */
    #markBusy() {
        this.#place.ariaBusy = Boolean(this.#told && !this.#failure && this.#told.values !== this.values);
    }

    #content() {
        if (this.#told?.data) return this.#view(this.#told);
        if (this.#failure) return null;
        return this.#told ? h('p', { class: 'none' }, this.#hidesClusters ? NO_ACCESS : NO_BROKERS) : loading();
    }

    /**
     * Somebody may have chosen something else since, whose answer is still on its way. What is shown then is what was
     * chosen before, with its name and what can be done to it: never one thing under the name of another.
     */
    #view({ data, values }) {
        const next = this.values;
        this.values = values;
        try {
            return this.#page.view(data, this);
        } finally {
            this.values = next;
        }
    }

    /** Has the list show something else, from its beginning. */
    filter(values) {
        return this.set({ after: undefined, ...values });
    }

    /** The address of this page with some values changed. */
    at(values) {
        return `#/${address().name}${query({ ...this.values, ...values })}`;
    }

    /** Whether an address is one of this page, about the same brokers. */
    isAt(page, { cluster }) {
        return page === this.#page && (!page.ofBrokers || cluster === this.values.cluster);
    }

    /** Somebody has followed a link to another part of this page. */
    follow(values) {
        this.values = values;
        return this.refresh();
    }

    /** Changes the address without leaving the page. */
    set(values) {
        this.values = { ...this.values, ...values };
        history.replaceState(null, '', this.at());
        return this.refresh();
    }
}
