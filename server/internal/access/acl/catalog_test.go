package acl_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/command"
)

func TestARowDecidesWhichPatternsAllowItsKeys(t *testing.T) {
	for access, want := range map[command.Access][]string{
		0:                       {"~?"}, // a row that omits its access fails closed
		command.AccessReadWrite: {"~?"},
		command.AccessMove:      {"~?", "~a %W~b"},
		command.AccessWrite:     {"~?", "~a %W~b", "%W~*"},
		command.AccessRead:      {"~?", "%R~*"},
		command.AccessMetadata:  {"~?", "~a %W~b", "%W~*", "%R~*"},
	} {
		row := command.Command{Name: "new", Arity: 3, FirstKey: 1, LastKey: 2, Step: 1, Traits: command.Traits{Access: access}}
		extended := command.NewTable(append(command.StoreCommands(), []command.Command{row})...)
		args := words("NEW a b")
		var allowed []string
		for _, patterns := range []string{"~?", "~a %W~b", "%W~*", "%R~*", "~a", "~b"} {
			set, err := acl.New(extended, nil).Parse("user u +@all " + patterns)
			if err != nil {
				t.Fatal(err)
			}
			if set.Find("u").Check(extended.Called(args), args) == nil {
				allowed = append(allowed, patterns)
			}
		}
		if !slices.Equal(allowed, want) {
			t.Errorf("access %d is allowed by %q, want %q", access, allowed, want)
		}
	}
}

func TestRowsNameCategoriesThatExist(t *testing.T) {
	for _, c := range table.All {
		for change := range strings.FieldsSeq(c.Traits.FamilyCategories + " " + c.Traits.Categories) {
			sign, name, _ := strings.Cut(change, "@")
			if (sign != "+" && sign != "-") || !slices.Contains(acl.CategoryNames, name) {
				t.Errorf("%s: %q, want +@category or -@category", c.FullName(), change)
			}
		}
	}
}

func TestCategoriesFollowFromTheRow(t *testing.T) {
	for name, want := range map[string]string{
		"throttle":    "@limiter @write @fast",
		"keys":        "@keyspace @read @slow @dangerous",
		"set":         "@string @write @slow",
		"save":        "@admin @dangerous @slow",
		"client":      "@slow",
		"client|id":   "@connection @slow",
		"pubsub|help": "@slow",
	} {
		if got := strings.Join(acl.Categories(table.Named([]byte(name))), " "); got != want {
			t.Errorf("%s is in %s, want %s", name, got, want)
		}
	}
}
