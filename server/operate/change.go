package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
)

// valuePlaceholder stands for the typed value in a message, if the value may be a credential.
const valuePlaceholder = "VALUE"

// AmbiguousKeyError is the error for a text that can mean each of these keys, which are escaped.
type AmbiguousKeyError []string

func (candidates AmbiguousKeyError) Error() string {
	if len(candidates) > 5 {
		candidates = append(candidates[:5:5], "…")
	}
	return "the key is ambiguous, so nothing was changed. Give one of " + strings.Join(candidates, ", ")
}

// Candidates returns the keys that the text given to Look can mean, if there are several. k describes the first.
func (k *Key) Candidates() []string { return k.inspector.candidates }

// LookForChange is Look for a key that is to be changed. It returns an error if the text can mean several keys.
//
// A value that the server has never seen is taken for a credential if rules hash under its name. That is ambiguous
// if other rules count plain values there, or if applications send their own keys.
func LookForChange(ctx context.Context, s Server, key string) (*Key, error) {
	k, err := Look(ctx, s, key)
	if err != nil {
		return nil, err
	}
	t := &k.inspector.target
	if t.candidates != nil {
		return nil, AmbiguousKeyError(t.candidates)
	}
	if !t.wasBareValue || k.Known() || len(k.Periods) > 1 {
		return k, nil
	}
	others := t.plainForms
	if !t.excludesApplications() {
		isShared, err := t.hasApplicationKeys(ctx, s)
		if err != nil {
			return nil, err
		}
		if isShared {
			others = append(others, t.name+":"+literalMarker+valuePlaceholder)
		}
	}
	if len(others) > 0 {
		return nil, fmt.Errorf("no recent request has this value: %w", AmbiguousKeyError(append([]string{k.Key}, others...)))
	}
	return k, nil
}

// FindForChange is LookForChange for a name that may lack its policy: see findNamedKeys. An ambiguous name is an
// error, because a key that merely resembles the name may belong to another caller.
func FindForChange(ctx context.Context, s Server, name string) (*Key, error) {
	keys, err := findNamedKeys(ctx, s, name)
	switch {
	case err != nil:
		return nil, err
	case len(keys) == 0:
		return nil, fmt.Errorf("there is no key %s, and no policy could count it: use stint why to search for a part of a key", Escape(Unescape(name)))
	}
	bare := Unescape(trimTyped(name))
	completed := strings.HasSuffix(Unescape(keys[0]), ":"+bare) // whether findNamedKeys added a policy or rule prefix to name
	if completed {
		if err := checkNameIsNotMistyped(ctx, s, name, keys[0]); err != nil {
			return nil, err
		}
	}
	if len(keys) > 1 {
		return nil, AmbiguousKeyError(listKeysInUseFirst(ctx, s, name, keys))
	}
	k, err := LookForChange(ctx, s, keys[0])
	if err != nil || !completed || k.Known() {
		return k, err
	}
	like, err := Search(ctx, s, name, "")
	switch {
	case err != nil:
		return nil, err
	case like.Missing != nil:
		return nil, errors.New("some shards could not be searched, so give the whole key; nothing was changed " + strings.Join(like.Missing, " "))
	case slices.ContainsFunc(like.Keys, func(found FoundKey) bool { return found.Key == k.Key }): // the key is in use
		return k, nil
	case len(like.Keys) > 0:
		return nil, AmbiguousKeyError(append([]string{k.Key}, like.names()...))
	}
	return k, nil
}

// checkNameIsNotMistyped returns an error if name looks like NAME:CALLER with an unknown NAME, and no key in use
// contains it. firstKey is the first result of findNamedKeys, which is in use if any is.
func checkNameIsNotMistyped(ctx context.Context, s Server, name, firstKey string) error {
	bare := Unescape(trimTyped(name))
	prefix, _, hasPrefix := strings.Cut(strings.TrimPrefix(bare, "@"), ":")
	if !hasPrefix || policy.CheckName([]byte(prefix)) != nil || isBareAddress(bare) {
		return nil
	}
	k, err := Look(ctx, s, firstKey)
	if err != nil || k.Known() {
		return err
	}
	like, err := Search(ctx, s, name, "")
	if err != nil || like.Missing != nil || len(like.Keys) > 0 {
		return err
	}
	return fmt.Errorf("no policy or rule is named %s; nothing was changed. Give the name of one, as in %s:%s", prefix, k.Policy, valuePlaceholder)
}

// listKeysInUseFirst puts the keys that contain name before the candidates, because they are more likely to be meant.
func listKeysInUseFirst(ctx context.Context, s Server, name string, candidates []string) []string {
	like, err := Search(ctx, s, name, "")
	if err != nil {
		return candidates
	}
	used := slices.DeleteFunc(like.names(), func(key string) bool { // such a key is the ambiguous text itself
		return slices.Contains(candidates, strings.Replace(key, ":", ":"+literalMarker, 1))
	})
	return distinct(append(used, candidates...))
}

func (f *Found) names() (keys []string) {
	for _, k := range f.Keys {
		keys = append(keys, k.Key)
	}
	return keys
}

// Reload returns the current report on the key. It does not resolve the operator's text again, which could mean
// another key after a change.
func (k *Key) Reload(ctx context.Context, s Server) (*Key, error) {
	return describeTarget(ctx, s, k.inspector.target, true)
}
