package reply

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serverError is a redis.Error.
type serverError string

func (e serverError) Error() string { return string(e) }
func (serverError) RedisError()     {}

type sharedError struct {
	Name, Reply, Starts string
	Kind                Kind
	SomeKeys            bool `json:"some_keys"`
	Clients             []string
}

func readSharedErrors(t *testing.T) []sharedError {
	text, err := os.ReadFile("../../testdata/errors.json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Errors []sharedError }
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(file.Errors, func(e sharedError) bool { return e.Clients != nil && !slices.Contains(e.Clients, "go") })
}

func TestKindsOfTheSharedErrors(t *testing.T) {
	for _, e := range readSharedErrors(t) {
		err := fmt.Errorf("wrapped: %w", serverError(e.Reply))
		if KindOf(err) != e.Kind || IsLostShard(err) != e.SomeKeys {
			t.Errorf("%s: kind %q and some keys %v, want %q and %v", e.Name, KindOf(err), IsLostShard(err), e.Kind, e.SomeKeys)
		}
		if kind := KindOf(errors.New(e.Reply)); kind != None {
			t.Errorf("%s: an error that is no reply has the kind %q", e.Name, kind)
		}
	}
}

func TestEachMatchedPrefixIsPinned(t *testing.T) {
	shared := readSharedErrors(t)
	for _, entry := range kindsByPrefix {
		for _, prefix := range entry.prefixes {
			if !slices.ContainsFunc(shared, func(e sharedError) bool { return strings.HasPrefix(e.Starts, prefix) }) {
				t.Errorf("the server may reword %q: add it to client/testdata/errors.json", prefix)
			}
		}
	}
}
