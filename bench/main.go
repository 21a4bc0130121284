// Command bench benchmarks stint against Redis, or against another commit of stint.
//
//	go run ./bench                   against Redis; rewrites docs/benchmarks.md, its charts and bench/commands
//	go run ./bench -only durability  measures one table
//	go run ./bench -ref main         against the commit main
//	go run ./bench gateways          over HTTP, and behind Envoy and nginx, against another commit
//	go run ./bench soak              full load for ten minutes, to find leaks
//	go run ./bench profile           the PGO profile for releases
//
// It starts all servers itself, and stops them even on Ctrl-C. It fails if a load did not do the intended work, but
// never because a machine is slow. README.md has the requirements and the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	command, args := runComparison, os.Args[1:]
	if len(args) > 0 {
		switch args[0] {
		case "soak":
			command, args = runSoakTest, args[1:]
		case "gateways":
			command, args = runGatewayBenchmark, args[1:]
		case "helper":
			command, args = runHelper, args[1:]
		case "profile":
			command, args = writePGO, args[1:]
		}
	}
	err := command(ctx, args)
	stop()
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// parseFlags reads the flags of a command that takes no other arguments.
func parseFlags(f *flag.FlagSet, args []string) error {
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q; use -h to list the flags", f.Arg(0))
	}
	return nil
}
