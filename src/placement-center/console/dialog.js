// Asks before something is changed, and says what came of it.

import { h } from './dom.js';
import { answers, input } from './form.js';
import { button, notice, problem, sentence } from './parts.js';

/** How long a message about something that went well stays. */
const SEEN_MS = 6_000;
/** The name of the checkbox that accepts a harm. */
const UNDERSTOOD = 'understood';

/**
 * Puts a question, with fields if it has any, and has `run` act on the answers. What `run` is refused is shown where it
 * was asked, with the elements in its `details`, so that it can be corrected.
 * Resolves with what `run` returns; undefined: nothing was done. When `signal` is
 * aborted, nobody wants to know any more. While `run` acts, the question stays: it can no longer be taken back, and what
 * comes of it has to be seen. The second argument of `run` has only the fields that were edited. `preview` gets the
 * form and a function that says whether the question may be confirmed, and returns an element that stands below the
 * fields. `review` gets the same as `run`, and resolves with the `meanings` and the `harms` of the answers, as
 * sentences. If there are any, they are shown, and `run` needs a second confirmation. `check` comes before both, and
 * throws if the subject of the question is no longer the one that was shown.
 */
export function ask({ title, text, fields = [], confirm, danger = false, run, preview = null, ...more }, signal) {
    return new Promise((resolve) => {
        let done;
        let isRunning = false;
        let isReady = true;
        const answer = h('div', { class: 'preview' });
        const findings = h('div', { class: 'preview' });
        /** The answers whose findings are shown, as JSON. */
        let reviewed = null;
        const review = async (given, edited) => {
            if (!more.review || reviewed === JSON.stringify(given)) return true;
            findings.replaceChildren(...consequences(await more.review(given, edited)));
            if (!findings.hasChildNodes()) return true;
            reviewed = JSON.stringify(given);
            findings.scrollIntoView({ block: 'center' });
            return false;
        };
        const forget = ({ target }) => {
            if (findings.contains(target)) return;
            reviewed = null;
            findings.replaceChildren();
        };
        const yes = h('button', { class: danger ? 'danger' : 'primary' }, confirm);
        const hold = (isHeld) => {
            isRunning = isHeld;
            yes.disabled = isHeld || !isReady;
            cancel.disabled = isHeld;
        };
        const submit = async (event) => {
            event.preventDefault();
            hold(true);
            answer.replaceChildren();
            try {
                const given = answers(event.target);
                delete given[UNDERSTOOD];
                const changes = Object.entries(given).filter(([name, value]) => value !== initial[name]);
                const edited = Object.fromEntries(changes);
                await more.check?.();
                if (!(await review(given, edited))) {
                    hold(false);
                    return;
                }
                done = await run(given, edited);
                hold(false);
                dialog.close();
            } catch (error) {
                hold(false);
                // The failure may have changed what the answers would do.
                forget(event);
                answer.replaceChildren(problem(error), ...(error.details ?? []));
                answer.scrollIntoView({ block: 'nearest' });
            }
        };
        const cancel = button('Cancel', () => dialog.close());
        const dialog = h(
            'dialog',
            { 'aria-labelledby': 'question' },
            h(
                'form',
                { onsubmit: submit, oninput: forget },
                h('h2', { id: 'question' }, title),
                [text]
                    .flat()
                    .filter(Boolean)
                    .map((part) => (part instanceof Node ? part : h('p', null, part))),
                fields.map(input),
                findings,
                answer,
                h('footer', null, cancel, yes),
            ),
        );
        const initial = answers(dialog.querySelector('form'));
        const setReady = (value) => {
            isReady = value;
            hold(isRunning);
        };
        if (preview) answer.before(preview(dialog.querySelector('form'), setReady));
        const leave = () => dialog.close();
        signal?.addEventListener('abort', leave);
        dialog.addEventListener('cancel', (event) => isRunning && event.preventDefault());
        dialog.addEventListener('close', () => {
            // A browser lets Escape close it all the same when it is pressed again.
            if (isRunning) {
                dialog.showModal();
                return;
            }
            // Or the page would keep what was written here, passwords too.
            signal?.removeEventListener('abort', leave);
            dialog.remove();
            resolve(done);
        });
        document.body.append(dialog);
        dialog.showModal();
        if (danger) cancel.focus();
    });
}

/** A harm needs a tick, so that a double click cannot accept it. */
function consequences({ meanings = [], harms = [] }) {
    // A sentence may begin with a setting, whose case matters.
    const line = (text) => h('p', null, sentence(`${text.replace(/^\w(?=\w* )/, (first) => first.toUpperCase())}.`));
    const accept = { name: UNDERSTOOD, label: 'I accept this', kind: 'checkbox', required: true };
    return [
        meanings.length > 0 && notice('', h('div', null, meanings.map(line))),
        harms.length > 0 && notice('bad', h('div', null, harms.map(line))),
        harms.length > 0 && input(accept),
        meanings.length + harms.length > 0 && h('small', null, 'Nothing has been changed yet. Confirm again to go on.'),
    ].filter(Boolean);
}

/**
 * For the buttons of a page: puts a question, acts on the answer, says so, and shows the page anew or goes where the
 * question says that it goes on. While nothing can be changed, only a question that `onlyReads` can be opened.
 */
export function acting(visit) {
    return (label, question, told, look) => {
        const run = async () => {
            const done = await ask(question, visit.signal);
            if (done === undefined) return;
            if (told) say(typeof told === 'function' ? told(done) : told);
            // Somebody has gone elsewhere meanwhile, and stays there.
            if (visit.signal.aborted) return;
            await (question.goOn ? question.goOn(done) : visit.refresh());
        };
        const obstacle = !question.onlyReads && visit.obstacle;
        return button(label, run, obstacle ? { ...look, disabled: true, title: obstacle } : look);
    };
}

const messages = h('div', { id: 'messages', role: 'status' });

/** Says something that needs no answer. */
export function say(text, kind = 'good') {
    if (!messages.isConnected) document.body.append(messages);
    const message = h(
        'div',
        { class: `notice ${kind}` },
        h('p', null, text),
        button('×', () => message.remove(), { kind: 'quiet', spoken: 'Dismiss' }),
    );
    // One that went well before is old news.
    if (kind === 'good') messages.querySelector('.good')?.remove();
    messages.append(message);
    if (kind === 'good') setTimeout(() => message.remove(), SEEN_MS);
}
