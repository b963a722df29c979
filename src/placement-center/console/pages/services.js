// Services and groups of processes: who is in them, and whether they are healthy.

import { change, path } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { beginning, filter, number } from '../form.js';
import { owner } from '../links.js';
import { paged, pager } from '../pager.js';
import { mark, notice } from '../parts.js';
import { table } from '../table.js';
import { clock, count, span } from '../words.js';
import { checking, probeOf } from './checks.js';

/** Instances that are listed. */
const LISTED = 500;
const HEALTH = { healthy: 'good', unhealthy: 'bad', initial: 'busy' };

export default {
    title: 'Services and groups',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { service, prefix } = visit.values;
        const base = service && `${visit.cluster}${path`/services/${service}`}`;
        const [{ services, next }, known, told] = await Promise.all([
            paged(visit, `${visit.cluster}/services`, { prefix }),
            base && visit.look(base),
            base && visit.look(`${base}/instances?limit=${LISTED}`),
        ]);
        return { services, next, chosen: base && { ...known, ...told, size: known.instances } };
    },

    view({ services, next, chosen }, visit) {
        const add = acting(visit)('Add an instance', adding(visit), 'The instance was added.', { kind: 'primary' });
        return [
            filter(beginning(visit), add),
            chosen && about(chosen, visit),
            list(services, visit),
            pager(visit, next),
        ];
    },
};

function list(services, visit) {
    const { service, prefix } = visit.values;
    return table({
        label: 'Services and groups',
        rows: services,
        key: ({ name }) => name,
        none: prefix ? 'Nothing matches this prefix.' : 'No services or groups.',
        chosen: ({ name }) => name === service,
        columns: [
            { name: 'Service', cell: ({ name }) => choose(visit, 'service', name) },
            { name: 'Healthy', align: 'number', cell: healthy },
            { name: 'Health check', cell: ({ check }) => found(check) },
        ],
    });
}

function healthy({ healthy: good, instances, protecting }) {
    const kind = good === instances ? 'good' : protecting || good === 0 ? 'bad' : 'warn';
    return mark(`${count(good)} of ${count(instances)}`, kind);
}

/** How the center learns of the health of instances. */
function found(check) {
    if (!check) return 'owner liveness';
    const how = { tcp: 'TCP', grpc: 'gRPC', http: `HTTP ${check.probe.http}` }[probeOf(check)];
    return `${how}, every ${span(check.interval_ms)}`;
}

function about(told, visit) {
    const { service } = visit.values;
    const protecting = 'Too few instances are healthy: clients get all of them, to avoid overloading the rest.';
    return detail(visit, {
        name: 'service',
        title: service,
        told,
        tools: (known) => acting(visit)('Health check', checking(known, visit), `Health check of ${service} saved.`),
        view: ({ instances, next, ...known }) => [
            known.protecting && notice('bad', protecting),
            instanceTable(instances, visit),
            next && h('p', { class: 'more' }, `The first ${count(LISTED)} of ${count(known.size)} are shown.`),
        ],
    });
}

function instanceTable(instances, visit) {
    // The processes of a group have none.
    const haveAddress = instances.some(({ address }) => address);
    return table({
        label: `Instances of ${visit.values.service}`,
        rows: instances,
        key: ({ id }) => id,
        none: 'There are no instances.',
        columns: [
            { name: 'Instance', cell: ({ id, metadata }) => [h('b', null, id), described(metadata)] },
            haveAddress && { name: 'Address', cell: ({ address }) => address },
            {
                name: 'Health',
                cell: ({ health, seen }) => [mark(health, HEALTH[health]), seen && h('small', null, ` ${seen}`)],
            },
            { name: 'Since', cell: (instance) => instance.since_ms > 0 && clock(instance.since_ms) },
            haveAddress && { name: 'Weight', align: 'number', cell: ({ weight }) => count(weight) },
            { name: 'Owner', cell: (instance) => owner(instance.owner) },
            { name: '', align: 'tools', cell: (instance) => tools(instance, haveAddress, visit) },
        ].filter(Boolean),
    });
}

function described(metadata) {
    const pairs = Object.entries(metadata).map(([name, value]) => `${name} ${value}`);
    return pairs.length > 0 && h('small', { class: 'below' }, pairs.join(', '));
}

function tools(instance, hasWeight, visit) {
    const { service, id, epoch, weight: now } = instance;
    const act = acting(visit);
    const base = `${visit.cluster}${path`/services/${service}/instances/${id}`}`;
    const weighing = {
        title: `Weight of ${id}`,
        text: 'Its relative share of the requests.',
        fields: [number('weight', 'Weight', now, { max: 100 })],
        confirm: 'Set',
        // As the process has registered, so that it counts as the same one.
        run: async ({ weight }) => {
            const current = await registered(service, id, visit);
            if (!current) throw new Error(`${id} is no longer registered.`);
            const { owner: lives, address, metadata, process_id, started_ms, incarnation } = current;
            const known = { owner: lives, address, metadata, process_id, started_ms, incarnation };
            return change('PUT', base, registration({ ...known, weight: Number(weight) }));
        },
    };
    const removal = {
        title: `Remove ${id} from ${service}?`,
        text: 'Clients are no longer sent there. It comes back if it registers again.',
        confirm: 'Remove instance',
        danger: true,
        run: () => change('DELETE', `${base}?epoch=${epoch}`),
    };
    return [
        hasWeight && act('Weight', weighing, `The weight of ${id} was changed.`),
        act('Remove', removal, `${id} was removed from ${service}.`, { kind: 'danger' }),
    ];
}

/** An instance as it is now, because a registration replaces all of it. */
async function registered(service, id, visit) {
    const url = `${visit.cluster}${path`/services/${service}/instances`}`;
    const instances = await visit.all(url, 'instances').catch((it) => (it.status === 404 ? [] : Promise.reject(it)));
    return instances.find((instance) => instance.id === id);
}

/** What says nothing is left out. */
function registration(values) {
    return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== null && value !== ''));
}

function adding(visit) {
    const { service = '' } = visit.values;
    return {
        title: 'Add an instance',
        text: 'It stays until it is removed. Self-registered instances are removed when their owner ends.',
        fields: [
            { name: 'service', label: 'Service', value: service, required: true },
            { name: 'id', label: 'Instance ID', required: true },
            {
                name: 'address',
                label: 'Address',
                placeholder: 'host:port',
                hint: 'Empty: a group member without health checks',
            },
            number('weight', 'Weight', 100, { max: 100 }),
        ],
        confirm: 'Add',
        run: async ({ service: name, id, address, weight }) => {
            if (await registered(name, id, visit)) throw new Error(`${name} already has an instance ${id}.`);
            const body = registration({ address, weight: Number(weight) });
            await change('PUT', `${visit.cluster}${path`/services/${name}/instances/${id}`}`, body);
            return { name };
        },
        goOn: ({ name }) => visit.set({ service: name }),
    };
}
