package client

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// The calls of this file are proved against whole nodes in cmd/stint/e2e/cluster. Here are the cases that need a
// scripted server.

func TestGrantHasNoFailureMode(t *testing.T) {
	for _, mode := range []Mode{Open, Local} {
		bubble(t, Options{Mode: mode}, always(hangUp{}), func(t *testing.T, f *fake, c *Client) {
			began := time.Now()
			added, err := c.Grant(t.Context(), "quota", "k", 5, "order-7")
			if took := time.Since(began); added || !errors.Is(err, ErrUnavailable) || took < 9*time.Second || took > 10*time.Second {
				t.Errorf("got %v, %v after %v", added, err, took)
			}
			if sent := slices.Compact(f.took()); !slices.Equal(sent, []string{"GRANT quota k 5 ID order-7"}) {
				t.Errorf("sent %q", sent)
			}
		})
	}
	c, err := New(Options{Mode: Local})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Grant(t.Context(), "quota", "k", 5, "order-7"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("without a server: %v", err)
	}
}

func TestGrantWaitsForASlowDisk(t *testing.T) {
	flushing := func([]string) any { time.Sleep(400 * time.Millisecond); return 1 }
	bubble(t, Options{}, flushing, func(t *testing.T, f *fake, c *Client) {
		if added, err := c.Grant(t.Context(), "quota", "k", 5, "order-7"); !added || err != nil {
			t.Errorf("got %v, %v", added, err)
		}
		wantCommands(t, f, "GRANT quota k 5 ID order-7")
	})
}

func TestKeptGrant(t *testing.T) {
	bubble(t, Options{}, always(1), func(t *testing.T, f *fake, c *Client) {
		if added, err := c.GrantKept(t.Context(), "q@pro", "k", 5, "a"); !added || err != nil {
			t.Errorf("got %v, %v", added, err)
		}
		wantCommands(t, f, "GRANT q k 5 ID a KEEP")
	})
}
