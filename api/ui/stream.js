// Reads server-sent events with fetch, because EventSource cannot send the header of the login.

// Calls onMessage({event, id, data}) for each message, and onEnd() when the stream ends or fails, unless it was closed here.
export function openStream(path, headers, onMessage, onEnd) {
  const control = new AbortController();
  async function read() {
    const response = await fetch(path, {headers: {...headers, Accept: 'text/event-stream'}, cache: 'no-store', signal: control.signal});
    if (!response.ok) return;
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = '';
    for (let part; !(part = await reader.read()).done && !control.signal.aborted;) {
      const messages = (rest + part.value).split('\n\n');
      rest = messages.pop();
      for (const text of messages) onMessage(Object.fromEntries(text.split('\n').map(line => line.split(/: (.*)/s, 2))));
    }
  }
  read().catch(error => {
    if (!control.signal.aborted) console.warn(error);
  }).then(() => {
    if (!control.signal.aborted) onEnd();
  });
  return {close: () => control.abort()};
}
