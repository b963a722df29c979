// Who may come in, and what they may do.

import { change, get, path, post, user as signedIn } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { oneOf } from '../form.js';
import { notice, problem, section } from '../parts.js';
import { table } from '../table.js';
import { listed } from '../words.js';
import { called } from './broker.js';
import { loadOwnAccess, ownAccess } from './own.js';
import { ROOT, newRole, roleTable } from './roles.js';
import { dependents, unchanged } from './safeguards.js';

const OPEN = {
    title: 'Disable authentication?',
    text: 'Anyone who can reach this center can then read and change everything. Users and roles are kept.',
    confirm: 'Disable authentication',
    danger: true,
    run: () => change('PUT', '/v1/access', { restricted: false }),
};

const NO_PASSWORD = 'No user with the role root has a password. Undoing this needs such a user’s certificate.';

const RUNNING = ['registered', 'serving', 'draining'];

/** Brokers that the warning names; the rest are counted. */
const NAMED_MAX = 10;

/** Why a running broker may be locked out; null: it keeps its access. */
function risk({ user: name }, users, { cluster, closed }) {
    if (name === undefined) return 'unknown: this server version does not report logins';
    if (name === null) return 'it presents no login';
    const user = users.find((known) => known.name === name);
    if (!user) return `its user ${name} does not exist`;
    if (user.roles.includes(ROOT) || ['broker', 'admin'].includes(user.clusters?.[cluster])) return null;
    if (closed) return `its user ${name} lacks broker access to this closed cluster`;
    return user.roles.includes('broker') ? null : `its user ${name} lacks the role broker`;
}

/**
 * Whether a user cannot use a cluster that needs a grant.
 * @param {{roles: string[], clusters?: Record<string, string>}} user
 * @param {string} cluster
 * @param {boolean} closed
 */
function isExcluded({ roles, clusters = {} }, cluster, closed) {
    const isGranted = Object.keys(clusters).some((name) => name.split('/consumers/')[0] === cluster);
    return !(isGranted || roles.includes(ROOT) || (roles.includes('broker') && !closed));
}

/** A line for each broker and user that restricted access may lock out, and for each list that cannot be read. */
async function lockouts(visit, users) {
    const { clusters = [], error } = await visit.look('/v1/clusters');
    if (error) return [`The brokers cannot be checked: ${error.message}`];
    const ofCluster = async ({ cluster, closed, needs_grant: needsGrant }) => {
        const { nodes, error: failure } = await visit.look(path`/v1/clusters/${cluster}/nodes`);
        if (failure) return [`The brokers of ${cluster} cannot be checked: ${failure.message}`];
        const atRisk = nodes.filter((node) => RUNNING.includes(node.state) && risk(node, users, { cluster, closed }));
        const excluded = closed || needsGrant ? users.filter((user) => isExcluded(user, cluster, closed)) : [];
        return [
            ...atRisk.map((node) => `${called(node)} of ${cluster}: ${risk(node, users, { cluster, closed })}`),
            ...excluded.map(({ name }) => `user ${name}: it has no grant on ${cluster}`),
        ];
    };
    return (await Promise.all(clusters.map(ofCluster))).flat();
}

function lockoutWarning(lines) {
    const rest = lines.length - NAMED_MAX;
    const text = [
        'These brokers and users may be locked out. A running broker then stops serving when its lease expires:',
        ...lines.slice(0, NAMED_MAX),
        ...(rest > 0 ? [`and ${rest} more`] : []),
        'First give the brokers a user with the role broker and restart them one at a time, and grant users access.',
    ];
    const paragraphs = text.map((line) => h('p', null, line));
    return notice('bad', h('div', null, paragraphs));
}

function restricting(hasPassword, atRisk) {
    return {
        title: 'Enable authentication?',
        text: [
            'From then on every request needs a user. You will be asked to sign in.',
            !hasPassword && notice('bad', NO_PASSWORD),
            atRisk.length > 0 && lockoutWarning(atRisk),
        ],
        confirm: 'Enable authentication',
        danger: atRisk.length > 0,
        run: () => change('PUT', '/v1/access', { restricted: true }),
    };
}

const AGAIN = { ...password(), name: 'again', label: 'Password again' };

const NEW_USER = {
    title: 'Add a user',
    fields: [
        { name: 'name', label: 'Name', required: true, autocomplete: 'off' },
        { ...password(), hint: 'Without one, the user can authenticate only by certificate' },
        AGAIN,
    ],
    confirm: 'Add',
    run: (given) => post('/v1/users', { name: given.name, password: repeated(given) }),
};

function password() {
    return { name: 'password', label: 'Password', kind: 'password', autocomplete: 'new-password' };
}

/** The password, if it was typed the same twice. */
function repeated({ password: first, again }) {
    if (first !== again) throw new Error('The two passwords differ.');
    return first;
}

export default {
    title: 'Users and roles',
    every: 10_000,

    async load(visit) {
        const requests = [visit.get('/v1/access'), visit.look('/v1/users')];
        const [{ restricted }, { users, error }] = await Promise.all(requests);
        if (error?.status === 403) return { error, own: await loadOwnAccess(visit) };
        if (error) throw error;
        const { roles } = await visit.get('/v1/roles');
        return { restricted, users, roles, atRisk: restricted ? [] : await lockouts(visit, users) };
    },

    view({ restricted, users, roles, atRisk, error, own }, visit) {
        if (own) return [problem(error), ownAccess(own)];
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
        const text = 'Authentication is enabled. Users need a role that permits each request.';
        return notice('good', text, act('Disable authentication', OPEN, 'Authentication is disabled.'));
    }
    const roots = users.filter(({ roles }) => roles.includes(ROOT));
    const hasRoot = roots.some(({ name }) => name === ROOT);
    const first = hasRoot ? '' : ' To enable authentication, first add a user named root, and grant it the role root.';
    const text = `Anyone who can reach this center can read and change everything.${first}`;
    const hasPassword = roots.some((user) => user.has_password);
    const question = restricting(hasPassword, atRisk);
    return notice(
        'warn',
        text,
        act('Enable authentication', question, 'Authentication is enabled.', { disabled: !hasRoot }),
    );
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
            { name: 'Authentication', cell: (user) => (user.has_password ? 'password' : 'certificate only') },
            { name: '', align: 'tools', cell: (user) => userTools(user, roles, act) },
        ],
    });
}

/** The running brokers that log in as a user, and this tab if it does. */
async function logins(name) {
    const { clusters } = await get('/v1/clusters');
    const lines = clusters.map(async ({ cluster }) => {
        const { nodes } = await get(path`/v1/clusters/${cluster}/nodes`);
        const names = nodes.filter((node) => node.user === name && RUNNING.includes(node.state)).map(called);
        return names.length > 0 && `These brokers of ${cluster} log in as ${name}, and may stop: ${listed(names)}.`;
    });
    return [name === signedIn() && `You are signed in as ${name}.`, ...(await Promise.all(lines))];
}

/** A role that a user has, with the way to take it. */
function held(name, role, act) {
    const question = {
        title: `Revoke role ${role} from ${name}?`,
        confirm: 'Revoke',
        danger: true,
        preview: dependents(() => logins(name)),
        run: () => change('DELETE', path`/v1/users/${name}/roles/${role}`),
    };
    const take = `Revoke ${role} from ${name}`;
    const look = { kind: 'quiet', title: take, spoken: take };
    return h('span', { class: 'mark tagged' }, role, act('×', question, `Revoked ${role} from ${name}.`, look));
}

function userTools({ name, roles: own }, roles, act) {
    const others = [...new Set([ROOT, ...roles.map((role) => role.name)])].filter((role) => !own.includes(role));
    const give = {
        title: `Grant a role to ${name}`,
        fields: [oneOf('role', 'Role', others.map((role) => [role, role]))],
        confirm: 'Grant',
        run: ({ role }) => change('PUT', path`/v1/users/${name}/roles/${role}`),
    };
    const renew = {
        title: `New password for ${name}`,
        text: 'Anyone signed in as this user must sign in again.',
        // An empty one would take the old one away and leave only certificates.
        fields: [{ ...password(), required: true }, AGAIN],
        confirm: 'Set',
        preview: dependents(() => logins(name)),
        run: (given) => change('PUT', path`/v1/users/${name}/password`, { password: repeated(given) }),
    };
    const remove = {
        title: `Delete user ${name}?`,
        confirm: 'Delete',
        danger: true,
        preview: dependents(() => logins(name)),
        check: unchanged(path`/v1/users/${name}`, { roles: own }, 'The user’s roles have changed'),
        run: () => change('DELETE', path`/v1/users/${name}`),
    };
    return [
        act('Grant role', give, `Granted the role to ${name}.`, { disabled: others.length === 0 }),
        act('Password', renew, 'The password was set.'),
        act('Delete', remove, `User ${name} was deleted.`, { kind: 'danger' }),
    ];
}
