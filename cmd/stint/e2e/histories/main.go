// Command histories writes a backup in which customers have used a daily quota on each of the last days, for
// benchmarks. The policy is "daily", and the customers are "u:" and 12 digits, from 0.
//
//	go run ./cmd/stint/e2e/histories -customers 5000 -days 366 year.backup
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/persist"
)

const (
	policyName, policySpec = "daily", "calendar-window 1000000 day HISTORY 365"

	dailyUnits = 86_400 // a request each second
)

func main() {
	customers := flag.Int("customers", 5000, "number of keys")
	days := flag.Int("days", 366, "days with usage, today included")
	flag.Parse()
	if flag.NArg() != 1 || *customers < 1 || *days < 1 {
		log.Fatal("give the name of a new file, and at least one customer and one day")
	}
	ks, err := buildState(*customers, *days, time.Now())
	if err == nil {
		err = writeBackup(ks, flag.Arg(0))
	}
	if err != nil {
		log.Fatal(err)
	}
}

func keyOf(customer int) []byte { return fmt.Appendf(nil, "%s:u:%012d", policyName, customer) }

// buildState plays the days of one customer, and copies the result to the others, whose keys have the same length.
func buildState(customers, days int, now time.Time) (*engine.Keyspace, error) {
	ks, err := engine.New(engine.Options{Track: true})
	if err != nil {
		return nil, err
	}
	p, wrong := policy.Parse([]byte(policyName), bytes.Fields([]byte(policySpec)))
	if wrong != nil {
		return nil, fmt.Errorf("%s: %v", policySpec, wrong)
	}
	first := now.UTC().AddDate(0, 0, 1-days)
	tx := ks.Begin(first.UnixNano())
	err = tx.SetPolicy(p)
	tx.End()
	ks.Cut().Append(nil, math.MaxInt) // so that the next cut has only the customer
	for day := 0; day < days && err == nil; day++ {
		tx := ks.Begin(first.AddDate(0, 0, day).UnixNano())
		_, err = tx.Limit(tx.Policy([]byte(policyName)), keyOf(0), dailyUnits, limit.Consume, nil)
		tx.End()
	}
	one, _ := ks.Cut().Append(nil, math.MaxInt)
	for customer := 1; customer < customers && err == nil; customer++ {
		err = ks.Load(bytes.ReplaceAll(one, keyOf(0), keyOf(customer)))
	}
	return ks, err
}

func writeBackup(ks *engine.Keyspace, path string) error {
	backup, err := persist.BackupRunning(ks, filepath.Dir(path), persist.Options{Version: "histories"})
	if err != nil {
		return err
	}
	defer backup.Close()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, backup)
	return errors.Join(err, file.Close())
}
