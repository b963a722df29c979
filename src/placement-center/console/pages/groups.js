// Groups of shards: how many copies each shard has, where they may stand, and what happens when they are lost.

import { change, path, post, query } from '../api.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { filter, number, repeat } from '../form.js';
import { broker } from '../links.js';
import { listing, searchField } from '../listing.js';
import { facts, intentNotice, link, mark, section } from '../parts.js';
import { PROBLEMS } from '../problems.js';
import { to } from '../visit.js';
import { count, listed, plural } from '../words.js';
import { consumerSection, loadConsumers } from './consumers.js';
import { described, fields, policyOf } from './policy.js';
import { loadRanges, rangeSection } from './ranges.js';
import { describedRules, editingRules } from './rules.js';
import { dependents, previewChange, sameTopic } from './safeguards.js';
import { groupSettings } from './settings.js';
import { shardCount } from './shards.js';
import { dataFigures, loadData, partitionSection, sizeColumn } from './topic.js';

/** Shards of an assignment group whose owners its panel names. */
const OWNERS_LISTED = 12;

export default {
    title: 'Topics',
    ofBrokers: true,
    every: 5_000,

    async load(visit) {
        const { group } = visit.values;
        const readAll = (more) => visit.all(`${visit.cluster}/groups${more}`, 'groups');
        const readChosen = (more) => visit.look(`${visit.cluster}${path`/groups/${group}`}?data=true${more}`);
        const [groups, chosen, { intents = [] }] = await Promise.all([
            readAll(group ? '' : '?size=true'),
            group && readChosen('&warnings=true'),
            visit.look(`${visit.cluster}/intents`),
        ]);
        if (chosen?.mode === 'assignment') {
            const first = await visit.get(`${visit.cluster}/shards${query({ group, limit: OWNERS_LISTED })}`);
            chosen.owned = first.shards;
        } else if (chosen && !chosen.error) {
            const ranges = chosen.elastic && loadRanges(chosen, visit);
            const parts = [ranges, loadConsumers(visit), loadData(chosen, visit)];
            [chosen.ranges, chosen.consumers, chosen.content] = await Promise.all(parts);
        }
        return { groups, chosen, intents };
    },

    view({ groups: loaded, chosen, intents }, visit) {
        const isLastKnown = visit.isOutdated;
        const groups = loaded.map((group) => ({ ...group, isLastKnown }));
        const work = intents.filter(({ kind }) => ['replica_count', 'rules'].includes(kind));
        const counts = groups.find(({ id }) => id === chosen?.id)?.health;
        if (chosen) return page({ ...chosen, health: counts, isLastKnown }, work, visit);
        const made = ({ name }) => `${name} was created.`;
        return section(
            'Topics and assignment groups',
            [
                acting(visit)('New assignment group', makingAssignment(visit), made),
                acting(visit)('New topic', making(visit), made, { kind: 'primary' }),
            ],
            work.map(intentNotice),
            filter(searchField(visit, 'name or problem')),
            list(groups, visit),
        );
    },
};

function list(groups, visit) {
    // An assignment group has no replicas, so most of a policy means nothing for it.
    const ofReplicas = (name, sort, align, instead = '') => {
        const value = ({ mode, policy }) => (mode === 'assignment' ? instead : String(policy[sort]));
        return { name, align, sort, value, cell: value };
    };
    const replicated = [ofReplicas('Min ISR', 'min_isr', 'number'), ofReplicas('Spread over', 'spread')];
    const priority = ({ policy }) => policy.priority;
    const groupLink = (group) => link(group, visit.at({ group, after: undefined, from: undefined }));
    return listing(visit, {
        label: 'Topics',
        rows: groups,
        key: ({ name }) => name,
        words: (group) => [group.name, group.mode, health(group).textContent],
        none: 'No topics. Create one here or from a client.',
        columns: [
            { name: 'Topic', sort: 'name', value: (it) => it.name, cell: ({ name }) => groupLink(name) },
            { name: 'Partitions', align: 'number', sort: 'shards', value: shardCount, cell: shards },
            ...(groups.some(({ size_bytes: size }) => size) ? [sizeColumn()] : []),
            { name: 'Health', sort: 'problem', value: rank, cell: health },
            ofReplicas('Replicas', 'replicas', 'number', 'one owner'),
            ...(groups.some(({ mode }) => mode !== 'assignment') ? replicated : []),
            { name: 'Priority', align: 'number', sort: 'priority', value: priority, cell: priority },
        ],
    });
}

function rank({ health: counts }) {
    const worst = PROBLEMS.findIndex(({ code }) => counts[code] > 0);
    return worst < 0 ? PROBLEMS.length : worst;
}

function owners({ name, shards: size, owned }) {
    const pairs = owned.map(({ shard, leader }) => [shard, leader === null ? mark('no owner', 'bad') : broker(leader)]);
    return section('Owners', link(`All ${plural(size, 'partition')}`, to('shards', { group: name })), facts(pairs));
}

function health({ name, health: counts, isLastKnown }) {
    const found = PROBLEMS.filter(({ code }) => counts[code] > 0).map(({ code: only, kind, name: text }) =>
        link(mark(`${count(counts[only])} ${text}`, kind), to('shards', { group: name, only })),
    );
    if (found.length > 0) return h('span', { class: 'marks' }, found);
    return isLastKnown ? mark('unknown') : mark('healthy', 'good');
}

function shards({ name, shards: size, elastic }) {
    const label = elastic ? `${count(elastic.open.length)} open, ${count(elastic.sealed)} sealed` : count(size);
    return link(label, to('shards', { group: name }), `The partitions of ${name}`);
}

function page(group, work, visit) {
    return [
        about(group, visit),
        work.filter(({ id }) => id === group.id).map(intentNotice),
        group.ranges && rangeSection(group, group.ranges, visit),
        group.consumers && consumerSection(group.consumers, group.name),
        group.content && partitionSection(group.name, group.content, visit),
        !group.error && groupSettings(group, visit.cluster + path`/groups/${group.name}`, visit),
    ];
}

function about(told, visit) {
    return detail(visit, {
        name: 'group',
        title: visit.values.group,
        told,
        tools: (group) => tools(group, visit),
        view: (group) => [
            group.content && dataFigures(group.content),
            facts([
                ['Partitions', shards(group)],
                group.health && ['Health', health(group)],
                ...(group.mode === 'assignment' ? [['Mode', 'one owner per partition']] : described(group.policy)),
                ...describedRules(group.rules),
            ]),
            group.owned && owners(group),
        ],
    });
}

function making(visit) {
    const size = number('shards', 'Partitions', 12, { hint: 'Can be increased later, but reduced only if elastic' });
    const elasticity = { name: 'elastic', label: 'Elastic: partitions can be split and merged', kind: 'checkbox' };
    const hint = 'A time such as 7d, or a size for each partition such as 10GiB';
    const keeping = { name: 'retention', label: 'Retention', placeholder: 'forever', hint };
    const values = ({ retention, ...policy }) => ({
        policy: policyOf(policy),
        ...(retention.trim() && { settings: { retention: retention.trim() } }),
    });
    return {
        title: 'New topic',
        fields: [{ name: 'name', label: 'Name', required: true }, size, elasticity, keeping, ...fields()],
        confirm: 'Create',
        review: (given) => previewChange(visit.cluster + path`/groups/${given.name}`, values(given), true),
        run: ({ name, shards: wanted, elastic, ...others }) =>
            post(`${visit.cluster}/groups`, { name, shards: Number(wanted), elastic, ...values(others) }),
        goOn: ({ name }) => visit.filter({ group: name }),
    };
}

function makingAssignment(visit) {
    const group = making(visit);
    return {
        ...group,
        title: 'New assignment group',
        text: 'Each partition has one owner and no data, so it can move to any live broker.',
        fields: group.fields.slice(0, 2),
        review: null,
        run: ({ name, shards: wanted }) =>
            post(`${visit.cluster}/groups`, { name, shards: Number(wanted), mode: 'assignment' }),
    };
}

/** The consumer groups that go with a topic. */
async function readers(name, visit) {
    const all = await visit.all(`${visit.cluster}/consumers${query({ group: name, limit: 1_000 })}`, 'consumers');
    const names = all.map((one) => `${one.name} (${plural(one.members.length, 'member')})`);
    return [all.length > 0 && `The offsets of these consumer groups are deleted too: ${listed(names)}.`];
}

function tools(group, visit) {
    const { name, policy, mode, rules, elastic } = group;
    const size = shardCount(group);
    const growth = elastic ? [] : [number('shards', 'Partitions', size, { min: size })];
    const keepsKeys = ['compaction', 'placement.state_machine'].some((setting) => group.settings?.[setting]);
    if (keepsKeys && !elastic) {
        const label = 'Add partitions although keys that then map elsewhere lose their state';
        growth.push({ name: 'remap_keys', label, kind: 'checkbox' });
    }
    const act = acting(visit);
    const base = `${visit.cluster}${path`/groups/${name}`}`;
    const update = ({ shards: wanted, remap_keys: remaps, ...wish }, edited) => ({
        ...(!elastic && { shards: Number(wanted) }),
        ...(remaps && { remap_keys: true }),
        // A min ISR that is left as it is follows the replicas.
        ...(mode !== 'assignment' && {
            policy: policyOf({ ...wish, min_isr: edited.min_isr ?? '' }),
            expected: policy,
        }),
    });
    const revision = {
        title: `Edit ${name}`,
        text: 'Replicas are added, moved or removed until all partitions match the policy.',
        fields: [...growth, ...(mode === 'assignment' ? [] : fields(policy))],
        confirm: 'Save',
        check: sameTopic(base, group),
        review: (given, edited) => previewChange(base, update(given, edited)),
        // Refused if somebody else has changed the policy meanwhile.
        run: (given, edited) => change('PATCH', base, update(given, edited)),
    };
    const ruling = { ...editingRules(name, base, rules), check: revision.check };
    const removal = {
        title: `Delete ${name}?`,
        text: `The brokers delete all replicas of its ${plural(size, 'partition')}. Their data is lost.`,
        fields: [repeat(name)],
        confirm: mode === 'assignment' ? 'Delete assignment group' : 'Delete topic',
        danger: true,
        preview: mode === 'assignment' ? null : dependents(() => readers(name, visit)),
        run: () => change('DELETE', `${base}?id=${group.id}`),
        goOn: () => visit.filter({ group: undefined }),
    };
    return [
        act('Edit', revision, `${name} was changed.`),
        act('Rules', ruling, `The rules of ${name} were changed.`),
        act('Delete', removal, `${name} was deleted.`, { kind: 'danger' }),
    ];
}
