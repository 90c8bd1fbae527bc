// Conversions of the stored bytes of a key, value or header.

/** @param {string} base64 */
export function bytesOf(base64) {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

/** @param {Uint8Array} bytes @param {string} separator */
export const hex = (bytes, separator) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(separator);
