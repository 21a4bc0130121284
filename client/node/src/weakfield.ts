/** A subclass adds its private fields to whatever object this constructor returns. */
class Host {
  constructor(object: object) {
    return object;
  }
}

export interface WeakField<Key, Value> {
  get(key: Key): Value | undefined;
  set(key: Key, value: Value): void;
}

/**
 * Is a WeakMap for keys that live as long as a request. If a value of a real one leads back to its key, V8's young
 * collections cannot free that request, and copy it to the old generation.
 *
 * The value is a private field of its key. A property would reach a subrequest that copies it or inherits from it.
 */
export function makeWeakField<Key extends object, Value>(): WeakField<Key, Value> {
  return class Field extends Host {
    #value: Value | undefined;

    static get(key: object): Value | undefined {
      return #value in key ? key.#value : undefined;
    }

    static set(key: object, value: Value): void {
      const field = #value in key ? key : new Field(key);
      field.#value = value;
    }
  };
}
