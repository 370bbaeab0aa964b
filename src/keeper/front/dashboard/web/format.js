// Numbers and times as the command line prints them. Times are milliseconds since 1970, shown in UTC.

export const MINUTE = 60e3, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

export const parseTime = (text) => Date.parse(text);
export const isoTime = (time) => new Date(time).toISOString().slice(0, 19) + 'Z';
export const timeText = (time) => isoTime(time).slice(0, 19).replace('T', ' ');
export const countText = (count) => count.toLocaleString('en-US');
export const plural = (count, noun) => `${countText(count)} ${noun}${count === 1 ? '' : 's'}`;

export function spanText(seconds) {
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  const whole = Math.floor(seconds);
  for (const [size, unit, smaller, smallerUnit] of [[86400, 'd', 3600, 'h'], [3600, 'h', 60, 'min'], [60, 'min', 1, 's']]) {
    if (whole < size) continue;
    const rest = Math.floor((whole % size) / smaller);
    return `${Math.floor(whole / size)} ${unit}${rest ? ` ${rest} ${smallerUnit}` : ''}`;
  }
  return `${whole} s`;
}

// The largest unit only: "12 min".
export const roughText = (milliseconds) => spanText(milliseconds / 1000).split(' ', 2).join(' ');
export const agoText = (time, now) => (now - time < 10e3 ? 'just now' : `${roughText(now - time)} ago`);

export function sizeText(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit++) bytes /= 1024;
  return `${bytes.toFixed(unit > 0 && bytes < 10 ? 1 : 0)} ${units[unit]}`;
}
