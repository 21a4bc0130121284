//go:build kubernetes

// Client is the application of the Kubernetes tests. It runs in a pod, because a host cannot reach Services.
//
//	client idle            keeps the pod running, so that the tests can exec the others
//	client load [flags]    checks limits until its input ends, and prints a ledger.Report
//	client flood [flags]   sends new keys until the server's memory is full
//	client list DIR        prints the names of the files in DIR
//	client resolve HOST    fails unless the name has an address
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// lifetime ends a client that its test has left behind.
const lifetime = time.Hour

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "client:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("want idle, load, flood, list or resolve")
	}
	var to target
	flags := flag.NewFlagSet(args[0], flag.ExitOnError)
	flags.StringVar(&to.addr, "addr", "", "host:port of the server")
	flags.StringVar(&to.protocol, "protocol", "redis", "redis, sentinel or envoy")
	flags.StringVar(&to.secret, "secret", "", "the password, or the token for envoy")
	accounts := flags.String("ledger", "[]", "the ledger of the previous load, as JSON")
	ids := flags.Bool("ids", false, "half of the callers send request IDs")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, lifetime)
	defer cancel()

	switch args[0] {
	case "idle":
		<-ctx.Done()
		return nil
	case "load":
		return load(ctx, to, *accounts, *ids)
	case "flood":
		return flood(to)
	case "list":
		files, err := os.ReadDir(flags.Arg(0))
		for _, file := range files {
			if !file.IsDir() {
				fmt.Println(file.Name())
			}
		}
		return err
	case "resolve":
		_, err := net.DefaultResolver.LookupHost(ctx, flags.Arg(0))
		return err
	}
	return fmt.Errorf("%q: want idle, load, flood, list or resolve", args[0])
}
