// How the center is: what needs attention, its members, and how they did in the last hour.

import { download, path, post } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import * as history from '../history.js';
import { loadNames } from '../names.js';
import { link, loading, mark, problem, section } from '../parts.js';
import { PROBLEMS, excuse } from '../problems.js';
import * as pulse from '../pulse.js';
import { table } from '../table.js';
import { committed, trends } from '../trends.js';
import { NO_ACCESS, NO_BROKERS, to } from '../visit.js';
import { bytes, count, span } from '../words.js';
import { attention } from './attention.js';
import { exposure } from './exposure.js';
import { withCauses } from './warnings.js';

/** Followers that lack more entries than this are worth a word. */
const LAG_NOTED = 1_000;

const BACKUP = {
    title: 'Download a backup',
    text: 'It holds every key, all placement state and the password hashes of all users. Store it safely.',
    confirm: 'Download',
    run: () => download('/v1/backup'),
};

export default {
    title: 'Overview',
    every: 5_000,

    async load(visit) {
        // The charts move with every look at the center, not only when this page loads.
        visit.kept.ends ??= pulse.subscribe(() => visit.draw());
        // Without a majority, it takes seconds until the center says that it cannot tell: the rest does not wait.
        // Who has to sign in first learns that from the rest, too.
        askForBrokers(visit).catch(() => {});
        history.refresh().then(() => visit.draw());
        return visit.get('/v1/status');
    },

    leave(visit) {
        visit.kept.ends?.();
    },

    view(own, visit) {
        const { brokers } = visit.kept;
        const members = pulse.newest()?.members ?? [];
        const told = ({ leader }) => `Member ${leader} is now the leader.`;
        const few = { disabled: members.length < 2 };
        const handOver = acting(visit)('Transfer leadership', transfer(members), told, few);
        const backup = acting(visit)('Download backup', BACKUP, (name) => `Downloaded ${name}.`);
        const charts = trends(visit.kept, () => visit.draw());
        const drawn = (all) => all.length > 0 && h('div', { class: 'charts', 'data-key': 'charts' }, all);
        const lacksTraffic = !charts.hasTraffic && brokers?.fleets.length > 0;
        return [
            attention(own, members, brokers),
            section(
                'Brokers',
                lacksTraffic ? dim('Their traffic is unknown: none has been reported') : dim('They store the records'),
                drawn(charts.brokers),
                brokers?.error && problem(brokers.error),
                fleetTable(brokers),
                !visit.isOutdated && brokers?.fleets.map(exposure),
            ),
            section('Center', dim('It stores placement, offsets and keys, but no records'), drawn(charts.center)),
            section('Members', handOver, memberTable(members)),
            section('Store', [link('Browse keys', to('keys')), backup], store(own)),
        ];
    },
};

/** Asks how the brokers are, and shows it when it is known. */
async function askForBrokers(visit) {
    const { clusters = [], incomplete, error } = await visit.look('/v1/clusters');
    const asked = clusters.map(async (cluster) => ({
        ...cluster,
        health: await visit.look(path`/v1/clusters/${cluster.cluster}/health`),
        consumers: await visit
            .all(path`/v1/clusters/${cluster.cluster}/consumers?limit=1000`, 'consumers')
            .then((all) => withCauses(all, path`/v1/clusters/${cluster.cluster}`, visit))
            .catch(() => null),
    }));
    const withBrokers = async (fleet) => {
        const isWanted = fleet.health.nodes_not_serving?.length > 0;
        const { nodes = [] } = isWanted ? await visit.look(path`/v1/clusters/${fleet.cluster}/nodes`) : {};
        return { ...fleet, brokers: nodes };
    };
    const fleets = await Promise.all(asked.map((fleet) => fleet.then(withBrokers)));
    const troubled = fleets.filter(namesBrokers);
    await Promise.all(troubled.map(({ cluster }) => loadNames(cluster)));
    const failure = error ?? fleets.find(({ health }) => health.error)?.health.error;
    visit.kept.brokers = { fleets, incomplete, error: failure };
    visit.draw();
}

/** Whether the overview has something to say of a cluster's brokers. */
function namesBrokers({ health: { problems = [], intents = [], one_more_lost: next }, brokers }) {
    return problems.length + intents.length + brokers.length > 0 || next?.unwritable > 0;
}

function memberTable(members) {
    const newest = committed(members);
    const behind = ({ status }) => {
        const lag = status ? Math.max(newest - status.applied_index, 0) : null;
        return lag > LAG_NOTED ? mark(count(lag), 'warn') : count(lag);
    };
    return table({
        label: 'Members',
        rows: members,
        key: ({ member }) => member.id,
        none: 'Waiting for the first response …',
        columns: [
            { name: 'Member', cell: ({ member }) => [h('b', null, pulse.called(member)), ' ', dim(`#${member.id}`)] },
            { name: 'Role', cell: role },
            { name: 'Applied', align: 'number', cell: ({ status }) => count(status?.applied_index) },
            { name: 'Lag', align: 'number', cell: behind },
            { name: 'Last contact', align: 'number', cell: ({ member }) => span(member.progress?.last_contact_ms) },
            { name: 'Uptime', align: 'number', cell: ({ status }) => span(status?.figures?.uptime_ms) },
            { name: 'Version', cell: ({ status }) => status?.version ?? '–' },
            { name: 'Console', cell: ({ member }) => consoleOf(member) },
        ],
    });
}

function dim(text) {
    return h('span', { class: 'dim' }, text);
}

function role({ member, status }) {
    if (pulse.trouble) return mark('unknown');
    if (!status) return mark('no response', 'bad');
    if (member.id === pulse.leader()) return mark('leader', 'good');
    return mark(member.role === 'learner' ? 'learner' : 'follower');
}

/** Every member has one. */
function consoleOf({ http_url: url }) {
    return /^https?:/.test(url) ? link(url.replace(/^https?:\/\//, ''), `${url}/`) : '–';
}

function fleetTable({ fleets, incomplete, error } = {}) {
    if (!fleets) return loading();
    if (error && fleets.length === 0) return null;
    const ailing = ({ code: only, kind, name }) => ({
        name: name[0].toUpperCase() + name.slice(1),
        align: 'number',
        cell: ({ cluster, health }) =>
            health[only] > 0
                ? link(mark(count(health[only]), kind), to('shards', { cluster, only }))
                : count(health[only]),
    });
    return table({
        label: 'Broker clusters',
        rows: fleets,
        key: ({ cluster }) => cluster,
        none: incomplete ? NO_ACCESS : NO_BROKERS,
        columns: [
            { name: 'Cluster', cell: ({ cluster }) => link(cluster, to('map', { cluster })) },
            { name: 'Brokers', align: 'number', cell: brokerCount },
            { name: 'Topics', align: 'number', cell: ({ groups }) => count(groups) },
            {
                name: 'Partitions',
                align: 'number',
                cell: (row) => link(count(row.shards), to('shards', { cluster: row.cluster })),
            },
            ...PROBLEMS.filter(({ code }) => !['failing', 'starting'].includes(code)).map(ailing),
        ],
    });
}

function brokerCount({ cluster, nodes, health, brokers }) {
    const down = health.nodes_not_serving?.length;
    if (!down) return count(nodes);
    const excused = brokers.filter((node) => health.nodes_not_serving.includes(node.id) && excuse(node));
    const kind = excused.length < down ? 'bad' : 'warn';
    return link(mark(`${count(down)} of ${count(nodes)} down`, kind), to('brokers', { cluster }));
}

function store({ kv, disk_bytes: disk }) {
    const fact = (name, value, more) =>
        h('div', null, h('dt', null, name), h('dd', null, value, more && h('small', null, more)));
    return h('dl', { class: 'figures' }, [
        fact('Keys', count(kv.keys)),
        fact('Revision', count(kv.revision), `compacted up to ${count(kv.compacted_revision)}`),
        fact('Size', bytes(kv.logical_bytes), `of ${bytes(kv.quota_bytes)}`),
        fact('On disk', bytes(disk)),
    ]);
}

function transfer(members) {
    const able = members.filter(({ member }) => member.id !== pulse.leader() && member.role !== 'learner');
    const others = able.map(({ member }) => [String(member.id), pulse.called(member)]);
    return {
        title: 'Transfer leadership',
        text: 'Writes pause for one round trip. If the transfer fails, the current leader stays.',
        fields: [{ name: 'heir', label: 'New leader', options: [['', 'Most up-to-date member'], ...others] }],
        confirm: 'Transfer',
        run: ({ heir }) => post('/v1/leader/transfer', heir ? { to: Number(heir) } : undefined),
        goOn: pulse.look,
    };
}
