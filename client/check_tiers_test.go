package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestOnlyCheckedTiersAreStripped(t *testing.T) {
	bubble(t, Options{}, always(allowedByPolicy), func(t *testing.T, f *fake, c *Client) {
		ctx := t.Context()
		if _, err := c.Limit(ctx, "q@pro", "k"); err != nil {
			t.Fatal(err)
		}
		f.set(false, always(1))
		err := errors.Join(errorOf(c.Release(ctx, "q@pro:a:b", "id")), errorOf(c.Release(ctx, "q@example.com:login", "id")), errorOf(c.Release(ctx, "q@pro", "id")))
		if err != nil {
			t.Error(err)
		}
		wantCommands(t, f, "LIMIT q@pro k 1", "RELEASE q:a:b id", "RELEASE q@example.com:login id", "RELEASE q@pro id")
		if n := testing.AllocsPerRun(10, func() { c.recordPolicyUse("q@pro") }); n != 0 {
			t.Errorf("a known tier allocates %v times", n)
		}
	})
}

func TestMadeUpTiersAreBounded(t *testing.T) {
	bubble(t, Options{Mode: Local}, always(nil), func(t *testing.T, f *fake, c *Client) {
		for i := range 2*maxTieredPolicies + 1 {
			c.recordPolicyUse(fmt.Sprint("api@", i))
		}
		c.recordPolicyUse("api@" + strings.Repeat("x", maxTieredPolicyLen))
		synctest.Wait()
		wantCommands(t, f, "POLICY GET api")
		words := 0
		for range c.tiers.set.Range {
			words++
		}
		if words != 1 || c.learner.count.Load() != 1 {
			t.Errorf("%d words and %d policies are kept", words, c.learner.count.Load())
		}
	})
}
