// Signing in and out. The password stays in this tab's memory, without a cookie. The form is part of index.html and is
// never redrawn, so that password managers can find and fill it.

import {send} from './api.js';
import {getElement, on} from './dom.js';
import {draw, forgetResponses, refresh} from './loop.js';
import {state} from './state.js';

const user = getElement('#username', HTMLInputElement);
const password = getElement('#password', HTMLInputElement);
const report = getElement('#sign-in .failure', HTMLElement);

on('submit', '#sign-in', HTMLFormElement, async (form, event) => {
  event.preventDefault();
  const hasUsers = state.got.status?.users;
  const credentials = {user: hasUsers ? user.value.trim() : '', password: password.value};
  report.textContent = '';
  const {failure} = await send({name: 'revision'}, credentials); // every user may make this call
  if (failure) {
    report.textContent = failure.status === 401 && hasUsers ? 'Wrong user or password.' : failure.error;
    password.select();
    return;
  }
  state.credentials = credentials;
  form.reset();
  getElement('main', HTMLElement).focus();
  refresh();
});

on('click', '#sign-out', HTMLElement, () => {
  state.credentials = null;
  history.replaceState(null, '', '#/');
  location.reload(); // forgets the keys and searches too
});

addEventListener('unauthorized', () => {
  if (!state.credentials) return;
  state.credentials = null;
  report.textContent = 'The server no longer accepts your password.';
  forgetResponses();
  draw();
});
