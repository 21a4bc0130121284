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
 * Returns a replacement for a WeakMap whose keys live as long as a request. If a real WeakMap's value refers back to its key,
 * V8's minor GC cannot free the request, and promotes it to the old generation.
 *
 * The value is stored in a private field of the key. An ordinary property would leak into a subrequest that copies or inherits
 * from the request.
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

/** Like `makeWeakField`, but all copies of the package in a process share the first copy's field of this name. */
export function shareWeakField<Key extends object, Value>(name: string): WeakField<Key, Value> {
  const symbol = Symbol.for(`stint.${name}`);
  const own = makeWeakField<Key, Value>();
  if (!(symbol in globalThis)) Reflect.defineProperty(globalThis, symbol, { value: own });
  return (Reflect.get(globalThis, symbol) ?? own) as WeakField<Key, Value>;
}
