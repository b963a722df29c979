// Who is signed in, and how one does.

import * as api from './api.js';
import { ask, say } from './dialog.js';
import { h } from './dom.js';
import { button } from './parts.js';

/** Undefined until the center has said. */
let restricted;
/** The center knows the user without a token, which takes a client certificate. */
let hasCertificate = false;
let asking = false;
/** Somebody would rather not sign in; nobody asks again unless told to. */
let declined = false;

/** Takes note of whether the center wants to know who asks. */
export function learn(isRestricted, isIdentified) {
    restricted = isRestricted;
    hasCertificate = isRestricted && isIdentified && !api.user();
}

/** Ends the token at the center and in this tab, and says so if the center's part fails. */
async function leave() {
    let caveat = '';
    try {
        const { ended } = await api.post('/v1/logout');
        if (!ended) caveat = 'The center issues signed tokens. A copy of yours stays valid until it expires.';
    } catch (error) {
        if (!error.asksWho) caveat = `Your token could not be ended, and is valid until it expires. ${error.message}`;
    }
    api.signOut();
    if (caveat) await ask({ title: 'Signed out of this tab', text: caveat, confirm: 'Close', run: () => true });
    location.reload();
}

/** What the menu says of it. `wish` is called when somebody wants to sign in. */
export function badge(wish) {
    if (restricted === undefined) return null;
    if (!restricted) return h('p', { class: 'dim' }, 'Authentication is disabled.');
    if (hasCertificate) return h('p', { class: 'dim' }, 'Signed in by certificate.');
    const name = api.user();
    if (!name) return button('Sign in', wish);
    return h('p', null, h('b', null, name), ' ', button('Sign out', leave, { kind: 'quiet' }));
}

/**
 * Asks for name and password, once at a time. `reason` is what was refused; none: somebody wants to. Resolves with
 * whether somebody has signed in.
 */
export async function signIn(reason) {
    if (asking || (reason && declined)) return false;
    asking = true;
    learn(true, false);
    const gone = `${api.user() ? `The user ${api.user()}` : 'Your user'} no longer exists. Sign in as another.`;
    const texts = {
        invalid_token: 'You were signed out. Sessions end after five idle minutes, and when a member restarts.',
        user_deleted: gone,
    };
    if (reason?.code === 'user_deleted') api.signOut();
    const name = await ask({
        title: 'Sign in',
        text: texts[reason?.code] ?? 'This placement center requires authentication.',
        fields: [
            { name: 'name', label: 'User', value: api.user() ?? '', required: true, autocomplete: 'username' },
            { name: 'password', label: 'Password', kind: 'password', required: true, autocomplete: 'current-password' },
        ],
        confirm: 'Sign in',
        run: async (answers) => {
            await api.signIn(answers.name, answers.password);
            return answers.name;
        },
    });
    asking = false;
    declined = !name;
    if (name) say(`Signed in as ${name}.`);
    return !declined;
}
