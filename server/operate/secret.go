package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// HashSecret replaces a secret value, such as an API key, in a name that an operator has typed with its hash. It
// does not send the value, so the server cannot store or log it. Pass the result to Look, Named, Search or
// Exceptions.
//
// In NAME:VALUE, the value is a secret if a rule of that name or policy has a "secret:" key. A value without a name
// is a secret only if the server knows its hash, because the text may also be another key or a part of one.
func HashSecret(ctx context.Context, s Server, typed string) (string, error) {
	key := Unescape(typed)
	if key == "" || isBareAddress(key) {
		return typed, nil
	}
	if word, caller, _ := strings.Cut(key, ":"); word != "" && caller != "" {
		name, _, _ := policy.CutTier([]byte(word))
		t, err := resolveName(ctx, s, string(name))
		if err != nil {
			return "", err
		}
		if hashed, ok := t.forms.hashCaller(caller); ok {
			return Escape(word + ":" + hashed), nil
		}
		if t.name != "" {
			return typed, nil
		}
	}
	hash, err := findKnownHash(ctx, s, key)
	if _, rejected := errors.AsType[Error](err); rejected { // a user may be allowed to read only the key itself
		return typed, nil
	}
	return cmp.Or(hash, typed), err
}

// readSecretForms returns the key patterns of each policy and rule that has a secret part, by name.
func readSecretForms(ctx context.Context, s Server) (map[string]keyForms, error) {
	names, err := listPoliciesAndRules(ctx, s)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	var commands [][]string
	for _, name := range names {
		commands = append(commands, []string{"RULES", "FORMS", name})
	}
	replies, _, err := sendRulesCommands(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	byName := map[string]keyForms{}
	for i, name := range names {
		if forms := parseKeyForms(replies[i]); forms.hasSecret() {
			byName[name] = forms
		}
	}
	return byName, nil
}

// findKnownHash returns the hash of value if a key with that hash is in use or has lately been, and otherwise "".
func findKnownHash(ctx context.Context, s Server, value string) (string, error) {
	byName, err := readSecretForms(ctx, s)
	if err != nil {
		return "", err
	}
	var hashes []string
	for _, forms := range byName {
		if forms.isSecretValue(value) {
			hashes = append(hashes, forms.hashValue(value))
		}
	}
	slices.Sort(hashes)
	for _, hash := range slices.Compact(hashes) {
		_, known, err := findCandidateKeys(ctx, s, hash)
		if err != nil || len(known) > 0 {
			return hash, err
		}
		found, err := Search(ctx, s, hash, "") // finds composite keys, and keys that were only checked
		if err != nil || len(found.Keys) > 0 {
			return hash, err
		}
	}
	return "", nil
}

// hashSecretCandidates replaces the value in each NAME:VALUE whose rules hash it. known says that the keys are those
// of a caller whom the server has seen.
func hashSecretCandidates(ctx context.Context, s Server, keys []string, known bool) error {
	byName, err := readSecretForms(ctx, s)
	if err != nil {
		return err
	}
	for i, key := range keys {
		name, caller, _ := strings.Cut(key, ":")
		hashed, isSecret := byName[name].hashCaller(caller)
		if !isSecret {
			continue
		}
		if prefix, _, hasPrefix := strings.Cut(caller, ":"); hasPrefix && !known { // the hash would hide a mistyped name
			return fmt.Errorf("no policy, inline limit or Envoy domain is named %s; nothing was changed. Begin the key with a name such as %s", Escape(prefix), name)
		}
		sentByApplication, err := isKeyInUse(ctx, s, key)
		if err != nil {
			return err
		}
		if !sentByApplication {
			keys[i] = name + ":" + hashed
		}
	}
	return nil
}

// secretHeaders returns the names of the form's secret headers.
func (f keyForm) secretHeaders() (headers []string) {
	for _, p := range f.parts {
		if header, ok := rulekey.SecretHeader(string(p.Key)); ok && f.domain == "" {
			headers = append(headers, header)
		}
	}
	return headers
}

func (f keyForm) hasSecret() bool { return len(f.secretHeaders()) > 0 }

func (all keyForms) hasSecret() bool { return slices.ContainsFunc(all, keyForm.hasSecret) }

// isSecretValue reports whether caller may be the value of a secret header, as opposed to an address or a whole key.
func (all keyForms) isSecretValue(caller string) bool {
	address, err := parseAddress(caller)
	_, parts := all.match(caller)
	isWholeKey := parts != nil || all.looksLikeFullKey(strings.TrimRight(caller, "=")) // trim the padding of base64
	return all.hasSecret() && !address.IsValid() && err == nil && !isWholeKey
}

// hashValue returns the hash of a secret value. Only some headers have an authentication scheme to normalize, and a
// value that has one is meant for such a header.
func (all keyForms) hashValue(value string) string {
	asAnyHeader := rulekey.Hash("", value)
	for _, f := range all {
		for _, header := range f.secretHeaders() {
			if hash := rulekey.Hash(header, value); hash != asAnyHeader {
				return hash
			}
		}
	}
	return asAnyHeader
}

// hashCaller returns the text that names a secret value after "NAME:". ok is false if caller is not a secret.
func (all keyForms) hashCaller(caller string) (hashed string, ok bool) {
	if !all.isSecretValue(caller) {
		return "", false
	}
	return all.completeHash(all.hashValue(caller)), true
}

// completeHash returns the whole key for a hash, if only one key can contain the hash. Otherwise the hash stays, and
// stands for the value in all keys, as a plain value does.
func (all keyForms) completeHash(hash string) string {
	secret := slices.DeleteFunc(slices.Clone(all), func(f keyForm) bool { return !f.hasSecret() })
	if len(secret) != 1 || len(secret[0].parts) != 1 {
		return hash
	}
	return "header:" + secret[0].secretHeaders()[0] + hash
}
