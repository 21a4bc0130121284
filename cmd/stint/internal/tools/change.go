package tools

import (
	"context"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/server/operate"
)

// keyChange holds the state of a command that changes one key.
type keyChange struct {
	*operation
	server operate.Server
	before *operate.Key
}

// beginKeyChange finds the key that is to be changed.
func (o *operation) beginKeyChange(name string) (c keyChange, err error) {
	c = keyChange{operation: o, server: newConfigCachingServer(o)}
	c.before, err = operate.FindForChange(context.Background(), c.server, name)
	return c, err
}

func (c *keyChange) inspectAfterChange() (*operate.Key, error) {
	k, err := c.before.Reload(context.Background(), c.server)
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
