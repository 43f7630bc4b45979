// A text with a button that copies it. A long text shows in full while it has the focus.
import {el} from './dom.js';

const CONFIRM_MS = 2000;

let last = {}; // the text that was copied last, and what its button says for a moment

export const copyable = (text, label) => el('div', {class: 'copyable'},
  el('code', {tabindex: 0}, text),
  el('button', {type: 'button', 'data-copy': '', 'aria-label': `Copy ${label}`}, last.text === text ? last.says : 'Copy'));

// Browsers offer navigator.clipboard only over HTTPS. If nothing works, the text at least stays selected.
async function copy(code) {
  try {
    await navigator.clipboard.writeText(code.textContent);
    return true;
  } catch {
    getSelection().selectAllChildren(code);
    return document.execCommand('copy');
  }
}

document.addEventListener('click', async event => {
  const button = event.target.closest('[data-copy]');
  if (!button) return;
  const code = button.previousElementSibling;
  const mine = last = {text: code.textContent, says: await copy(code) ? 'Copied' : 'Press Ctrl-C'};
  button.textContent = mine.says;
  setTimeout(() => {
    if (last === mine) last = {};
    if (last.text !== code.textContent) button.textContent = 'Copy';
  }, CONFIRM_MS);
});
