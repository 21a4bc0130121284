package operate

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/server/resp"
)

// OtherDatabases returns the databases other than db that have keys. It returns nil if INFO fails.
func OtherDatabases(ctx context.Context, s Server, db int) (others []int) {
	replies, err := sendBestEffort(ctx, s, []string{"INFO", "keyspace"})
	if err != nil {
		return nil
	}
	for line := range strings.Lines(replies[0].Text) {
		var n int
		_, err := fmt.Sscanf(line, "db%d:", &n)
		if err == nil && n != db {
			others = append(others, n)
		}
	}
	return others
}

// LookInOtherDatabases adds a warning for each database other than db in which the key has usage. Databases share
// policies but not counters, so a key can look unused in db while its caller is denied in another database.
func (k *Key) LookInOtherDatabases(ctx context.Context, s Server, db int) {
	for _, other := range OtherDatabases(ctx, s, db) {
		there, err := Glance(ctx, inDatabase{s, other, db}, k.Key)
		if err != nil || there.Type == "" { // a user may lack the permission to SELECT
			continue
		}
		k.OtherDatabases = append(k.OtherDatabases, other)
		k.inspector.warn("Database %d counts this key separately, and has usage for it: %s For details, use --db %[1]d.", other, there.Why)
	}
	if k.OtherDatabases != nil {
		k.Why = strings.Replace(k.Why, nothingUsed, fmt.Sprintf("It has no usage in database %d", db), 1)
	}
}

// inDatabase is a Server that runs commands in another database (db), and then switches back to the original one
// (home).
type inDatabase struct {
	Server
	db, home int
}

// Do implements Server.
func (s inDatabase) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	enter, leave := [][]string{{"SELECT", strconv.Itoa(s.db)}}, [][]string{{"SELECT", strconv.Itoa(s.home)}}
	replies, err := sendBestEffort(ctx, s.Server, slices.Concat(enter, commands, leave)...)
	if err != nil {
		return nil, err
	}
	if replies[0].Kind == '-' {
		return nil, Error(replies[0].Text)
	}
	return replies[1 : len(replies)-1], nil
}
