// Who may come in, and what they may do.

import { change, path, post } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { notice, section } from '../parts.js';
import { table } from '../table.js';
import { ROOT, newRole, roleTable } from './roles.js';

const OPEN = {
    title: 'Let everybody in?',
    text: 'Whoever reaches this center can then read and change everything. Users and roles stay.',
    confirm: 'Let everybody in',
    danger: true,
    run: () => change('PUT', '/v1/access', { restricted: false }),
};

const NO_PASSWORD = 'No user with the role root has a password. Without a certificate of one, nobody can undo this.';

const RUNNING = ['registered', 'serving', 'draining'];

/** Brokers that the warning names; the rest are counted. */
const NAMED_MAX = 10;

/** Why a running broker may be locked out; null: it keeps its access. */
function risk({ user: name }, users) {
    if (name === undefined) return 'unknown: this server version does not report logins';
    if (name === null) return 'it presents no login';
    const user = users.find((known) => known.name === name);
    if (!user) return `its user ${name} does not exist`;
    return user.roles.includes('broker') || user.roles.includes(ROOT) ? null : `its user ${name} lacks the role broker`;
}

/** A line for each running broker that restricted access may lock out, and for each list that cannot be read. */
async function lockouts(visit, users) {
    const { clusters = [], error } = await visit.look('/v1/clusters');
    if (error) return [`The brokers cannot be checked: ${error.message}`];
    const ofCluster = async ({ cluster }) => {
        const { nodes, error: failure } = await visit.look(path`/v1/clusters/${cluster}/nodes`);
        if (failure) return [`The brokers of ${cluster} cannot be checked: ${failure.message}`];
        const atRisk = nodes.filter((node) => RUNNING.includes(node.state) && risk(node, users));
        return atRisk.map((node) => `Broker ${node.id} of ${cluster}: ${risk(node, users)}`);
    };
    return (await Promise.all(clusters.map(ofCluster))).flat();
}

function lockoutWarning(lines) {
    const rest = lines.length - NAMED_MAX;
    const text = [
        'These running brokers may be locked out, and then stop serving when their lease expires:',
        ...lines.slice(0, NAMED_MAX),
        ...(rest > 0 ? [`and ${rest} more`] : []),
        'Give them a user with the role broker and restart them one at a time first.',
    ];
    const paragraphs = text.map((line) => h('p', null, line));
    return notice('bad', h('div', null, paragraphs));
}

function restricting(hasPassword, atRisk) {
    return {
        title: 'Restrict access?',
        text: [
            'From then on every request needs a user. You will be asked to sign in.',
            !hasPassword && notice('bad', NO_PASSWORD),
            atRisk.length > 0 && lockoutWarning(atRisk),
        ],
        confirm: 'Restrict access',
        danger: atRisk.length > 0,
        run: () => change('PUT', '/v1/access', { restricted: true }),
    };
}

const NEW_USER = {
    title: 'Add a user',
    fields: [
        { name: 'name', label: 'Name', required: true, autocomplete: 'off' },
        { ...password(), hint: 'Without one, the user comes in by certificate alone' },
    ],
    confirm: 'Add',
    run: (user) => post('/v1/users', user),
};

function password() {
    return { name: 'password', label: 'Password', kind: 'password', autocomplete: 'new-password' };
}

export default {
    title: 'Users and roles',
    every: 10_000,

    async load(visit) {
        const [{ restricted }, { users }, { roles }] = await Promise.all([
            visit.get('/v1/access'),
            visit.get('/v1/users'),
            visit.get('/v1/roles'),
        ]);
        return { restricted, users, roles, atRisk: restricted ? [] : await lockouts(visit, users) };
    },

    view({ restricted, users, roles, atRisk }, visit) {
        const act = acting(visit);
        const primary = { kind: 'primary' };
        return [
            access(restricted, users, atRisk, act),
            section('Users', act('Add a user', NEW_USER, 'The user was added.', primary), userTable(users, roles, act)),
            section('Roles', act('Add a role', newRole, 'The role was added.', primary), roleTable(roles, act)),
        ];
    },
};

function access(restricted, users, atRisk, act) {
    if (restricted) {
        const text = 'Access is restricted to users with a role that allows it.';
        return notice('good', text, act('Let everybody in', OPEN, 'Access is open to everybody.'));
    }
    const roots = users.filter(({ roles }) => roles.includes(ROOT));
    const hasRoot = roots.length > 0;
    const first = hasRoot ? '' : ' Before that can be restricted, somebody needs the role root.';
    const text = `Everybody who reaches this center may read and change everything.${first}`;
    const hasPassword = roots.some((user) => user.has_password);
    const question = restricting(hasPassword, atRisk);
    return notice('warn', text, act('Restrict access', question, 'Access is restricted.', { disabled: !hasRoot }));
}

function userTable(users, roles, act) {
    return table({
        label: 'Users',
        rows: users,
        key: ({ name }) => name,
        none: 'There are no users.',
        columns: [
            { name: 'Name', cell: ({ name }) => h('b', null, name) },
            { name: 'Roles', cell: (user) => user.roles.map((role) => held(user.name, role, act)) },
            { name: 'Comes in by', cell: (user) => (user.has_password ? 'password' : 'certificate alone') },
            { name: '', align: 'tools', cell: (user) => userTools(user, roles, act) },
        ],
    });
}

/** A role that a user has, with the way to take it. */
function held(name, role, act) {
    const question = {
        title: `Take the role ${role} from ${name}?`,
        confirm: 'Take it',
        danger: true,
        run: () => change('DELETE', path`/v1/users/${name}/roles/${role}`),
    };
    const take = `Take ${role} from ${name}`;
    const look = { kind: 'quiet', title: take, spoken: take };
    return h('span', { class: 'mark tagged' }, role, act('×', question, `${name} has the role ${role} no more.`, look));
}

function userTools({ name, roles: own }, roles, act) {
    const others = [...new Set([ROOT, ...roles.map((role) => role.name)])].filter((role) => !own.includes(role));
    const give = {
        title: `Give ${name} a role`,
        fields: [{ name: 'role', label: 'Role', options: others.map((role) => [role, role]) }],
        confirm: 'Give',
        run: ({ role }) => change('PUT', path`/v1/users/${name}/roles/${role}`),
    };
    const renew = {
        title: `Another password for ${name}`,
        text: 'Whoever is signed in as this user has to sign in again.',
        // An empty one would take the old one away and leave only certificates.
        fields: [{ ...password(), required: true }],
        confirm: 'Set',
        run: (body) => change('PUT', path`/v1/users/${name}/password`, body),
    };
    const remove = {
        title: `Delete user ${name}?`,
        confirm: 'Delete',
        danger: true,
        run: () => change('DELETE', path`/v1/users/${name}`),
    };
    return [
        act('Give a role', give, `${name} has another role.`, { disabled: others.length === 0 }),
        act('Password', renew, 'The password was set.'),
        act('Delete', remove, `User ${name} was deleted.`, { kind: 'danger' }),
    ];
}
