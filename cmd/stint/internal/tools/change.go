package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// keyChange holds the state of a command that changes one key.
type keyChange struct {
	*operation
	server operate.Server
	before *operate.Key

	literal string // if set, inspectAfterChange looks up this name instead of before.Key
}

// beginKeyChange finds the key that is to be changed.
func (o *operation) beginKeyChange(name string) (c keyChange, err error) {
	c = keyChange{operation: o, server: newConfigCachingServer(o)}
	name, err = operate.HashSecret(context.Background(), c.server, name)
	if err != nil {
		return c, err
	}
	c.before, err = resolveUniqueKey(context.Background(), c.server, name)
	return c, err
}

// resolveUniqueKey resolves a name to exactly one key, and inspects that key. An ambiguous name is an error,
// because a key that merely resembles the name may belong to another caller.
func resolveUniqueKey(ctx context.Context, s operate.Server, name string) (*operate.Key, error) {
	keys, err := operate.Named(ctx, s, name)
	switch {
	case err != nil:
		return nil, err
	case len(keys) == 0:
		return nil, fmt.Errorf("there is no key %s, and no policy could count it: use stint why to search for a part of a key", operate.Escape(operate.Unescape(name)))
	case len(keys) == 1:
		completed := strings.HasSuffix(operate.Unescape(keys[0]), ":"+operate.Unescape(name)) // whether operate.Named added a policy or rule prefix to name
		if completed {
			keys[0], err = operate.HashSecret(ctx, s, keys[0])
		}
		if err != nil {
			return nil, err
		}
		k, err := operate.Look(ctx, s, keys[0])
		if err != nil || !completed || k.Known() {
			return k, err
		}
		like, err := operate.Search(ctx, s, name, "")
		if err == nil && like.Missing != nil {
			return nil, errors.New("some shards could not be searched, so give the whole key; nothing was changed " + strings.Join(like.Missing, " "))
		}
		itself := func(k operate.FoundKey) bool { return k.Key == keys[0] } // if the search finds keys[0] itself, that key is in use and is unambiguous
		if err != nil || len(like.Keys) == 0 || slices.ContainsFunc(like.Keys, itself) {
			return k, err
		}
		for _, k := range like.Keys {
			keys = append(keys, k.Key)
		}
	default:
		// Each policy could have a key with this name. List the keys in use first, because they are more likely to
		// be meant.
		like, err := operate.Search(ctx, s, name, "")
		if err != nil {
			break
		}
		var used []string
		for _, k := range like.Keys {
			used = append(used, k.Key)
		}
		keys = append(used, slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(used, key) })...)
	}
	if len(keys) > 5 {
		keys = append(keys[:5], "…")
	}
	return nil, errors.New("the key is ambiguous, so nothing was changed. Give one of " + strings.Join(keys, ", "))
}

func (c *keyChange) inspectAfterChange() (*operate.Key, error) {
	k, err := operate.Look(context.Background(), c.server, cmp.Or(c.literal, c.before.Key))
	if err != nil {
		return nil, fmt.Errorf("the change was made, but reading the key's new state failed: %w", err)
	}
	k.SayForgotten(c.before.Forgot)
	k.LookInOtherDatabases(context.Background(), c.server, c.db)
	return k, nil
}

// addWarnings adds the given warnings and k.LoansWarning to k, skipping empty and duplicate ones.
func addWarnings(k *operate.Key, warnings ...string) {
	for _, w := range append(warnings, k.LoansWarning()) {
		if w != "" && !slices.Contains(k.Warnings, w) {
			k.Warnings = append(k.Warnings, w)
		}
	}
}

// printResult prints the changed key with its warnings, either as JSON or by calling print.
func (c *keyChange) printResult(k *operate.Key, print func(), warnings ...string) error {
	addWarnings(k, warnings...)
	return c.printJSONOrText(map[string]any{"keys": []*operate.Key{k}}, print)
}
