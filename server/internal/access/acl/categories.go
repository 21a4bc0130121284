package acl

import (
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/command"
)

// categoryNames lists Redis's ACL categories, plus "limiter". Some contain no commands in stint, but are accepted
// so that an ACL file written for Redis loads.
var categoryNames = strings.Fields(`keyspace read write set sortedset list hash string array bitmap hyperloglog geo stream
	pubsub admin fast slow blocking dangerous connection transaction scripting limiter`)

// groupCategories are the categories that correspond to a group of commands.
var groupCategories = map[string]string{
	"limits": "@limiter", "keys": "@keyspace", "connection": "@connection",
	"strings": "@string", "hashes": "@hash", "lists": "@list", "sets": "@set", "sorted sets": "@sortedset",
	"scripts": "@scripting", "transactions": "@transaction", "messages": "@pubsub",
}

// Categories returns the categories of a command, each with its @.
func Categories(c *command.Command) (all []string) {
	add := func(when bool, names ...string) {
		if when {
			all = append(all, names...)
		}
	}
	add(groupCategories[c.Group] != "", groupCategories[c.Group])
	add(c.Flags&command.Write != 0, "@write")
	add(c.Flags&command.ReadOnly != 0, "@read")
	add(c.Flags&command.Admin != 0, "@admin", "@dangerous")
	add(c.Flags&command.Fast != 0, "@fast")
	add(c.Flags&command.Fast == 0, "@slow")
	for change := range strings.FieldsSeq(c.Traits.FamilyCategories + " " + c.Traits.Categories) {
		all = slices.DeleteFunc(all, func(name string) bool { return name == change[1:] })
		add(change[0] == '+', change[1:])
	}
	return all
}
