package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"os"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// soakMix has an entry for each kind of request. The key ranges are bounded, so that memory use levels off. Kinds
// of limiter that must not share a key use different prefixes.
var soakMix = []mixEntry{
	{16, 16, 1_000_000, "THROTTLE b:# 10 20 1"},
	{4, 8, 1_000_000, "THROTTLE b:# 10 20 2 ATMOST"},
	{2, 4, 1_000_000, "THROTTLE b:# 10 20 1 PEEK"},
	{2, 4, 1_000_000, "THROTTLE b:# 20 40 1 FORCE"},
	{4, 4, 100_000, "CL.THROTTLE c:# 14 30 60"},
	{4, 4, 100_000, "LEAK l:# 100 50/s"},
	{4, 8, 200_000, "WINDOW f:# 100 10s 1 FIXED"},
	{4, 8, 200_000, "WINDOW s:# 100 10s 1 SLIDING"},
	{4, 8, 10_000, "WINDOW g:# 50 5s 1 LOG"},
	{4, 8, 20_000, "LIMIT p1 u:#"},
	{2, 4, 20_000, "LIMITALL p1 u:# 1 p2 u:# 1"},
	{2, 2, 1_000_000, "REFUND b:# 1"},
	{2, 2, 1_000_000, "INSPECT b:#"},
	{1, 2, 1_000_000, "PTTL b:#"},
	{1, 2, 200_000, "DEL f:#"},
	{1, 1, 1, "PING"},
}

// resourceSample holds a server's resource use at one point in time.
type resourceSample struct {
	resident, used, heap        float64 // bytes of the resident set, the key tables and the Go heap
	goroutines, files, commands float64
	faults                      float64 // sum of the server's failure counters in INFO
}

func (p *process) sampleResources() (s resourceSample, err error) {
	s.resident, _, err = p.residentBytes()
	if err != nil {
		return s, err
	}
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.cmd.Process.Pid))
	if err != nil {
		return s, err
	}
	info, err := redis.String(p.sendCommand("INFO"))
	if err != nil {
		return s, fmt.Errorf("INFO: %w", err)
	}
	s.files = float64(len(files))
	s.used, s.heap = numericField(info, "used_memory"), numericField(info, "used_memory_heap")
	s.goroutines, s.commands = numericField(info, "goroutines"), numericField(info, "total_commands_processed")
	for _, name := range []string{"connection_panics", "rejected_connections", "flush_failures", "client_output_buffer_limit_disconnections"} {
		s.faults += numericField(info, name)
	}
	return s, nil
}

// runSoakTest keeps a server under full load for a long time, and checks for leaks of memory, goroutines and file
// descriptors.
func runSoakTest(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("bench soak", flag.ContinueOnError)
	duration := f.Duration("d", 10*time.Minute, "duration of the load")
	durability := f.String("durability", "interval", "--durability of the server")
	flags := f.String("flags", "", "more flags for stint, separated by spaces")
	if err := parseFlags(f, args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "stint-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	p, err := buildStint(ctx, dir, "")
	if err != nil {
		return err
	}
	p.flags = strings.Fields(*flags)
	s, err := startServers(ctx, dir, p.newDeployment(*durability, 1))
	if err != nil {
		return err
	}
	defer s.kill()
	server := s.nodes[0]
	before, err := server.sampleResources()
	if err != nil {
		return err
	}
	loaded, stop := context.WithTimeout(ctx, *duration)
	defer stop()
	failed := make(chan int64, 2)
	go func() { failed <- runMixedLoad(loaded, server, soakMix) }()
	go func() { failed <- churnConnections(loaded, server.addr) }()
	samples, err := collectSamples(loaded, server, *duration/60)
	stop()
	failures := <-failed + <-failed
	if err := errors.Join(ctx.Err(), attachLogs(err, server)); err != nil {
		return err
	}
	if err := sleep(ctx, 5*time.Second); err != nil { // let the connections close
		return err
	}
	after, err := server.sampleResources()
	if err != nil {
		return err
	}
	return attachLogs(checkSoakResults(before, after, samples, failures), server)
}

// collectSamples takes and prints a sample at the given interval until ctx ends.
func collectSamples(ctx context.Context, p *process, every time.Duration) ([]resourceSample, error) {
	fmt.Println("    time    RSS MB   used MB   heap MB  goroutines  files  commands")
	var samples []resourceSample
	for begin := time.Now(); sleep(ctx, every) == nil; {
		s, err := p.sampleResources()
		if err != nil {
			return samples, err
		}
		samples = append(samples, s)
		fmt.Printf("%8v %9.1f %9.1f %9.1f  %10.0f %6.0f  %8.3g\n", time.Since(begin).Round(time.Second),
			s.resident/1e6, s.used/1e6, s.heap/1e6, s.goroutines, s.files, s.commands)
	}
	return samples, nil
}

// churnConnections opens short-lived connections that send one request each. They disconnect in three ways: after
// reading from the reply, in the middle of the command, or with a TCP reset while the reply is in flight.
func churnConnections(ctx context.Context, addr string) (failed int64) {
	const request = "*4\r\n$8\r\nTHROTTLE\r\n$1\r\nv\r\n$2\r\n10\r\n$2\r\n20\r\n"
	visit := func(n int) error {
		c, err := net.DialTimeout("tcp", addr, 10*time.Second)
		if err != nil {
			return err
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		switch n % 3 {
		case 0:
			if _, err = io.WriteString(c, request); err == nil {
				_, err = io.ReadFull(c, make([]byte, 4))
			}
		case 1:
			_, err = io.WriteString(c, request[:len(request)/2])
		case 2:
			_, err = io.WriteString(c, request)
			_ = c.(*net.TCPConn).SetLinger(0)
		}
		return err
	}
	for n := 0; sleep(ctx, 10*time.Millisecond) == nil; n++ {
		if err := visit(n); err != nil {
			log.Printf("ERROR: short-lived connection failed: %v", err)
			failed++
		}
	}
	return failed
}

// checkSoakResults prints the checks that passed, and returns the failed checks as an error.
func checkSoakResults(before, after resourceSample, samples []resourceSample, failures int64) error {
	var failed []error
	check := func(good bool, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if good {
			fmt.Println("good:", text)
		} else {
			failed = append(failed, errors.New(text))
		}
	}
	// Memory grows until all keys exist, which takes at most half of the run. Compare the minimums of the last two
	// quarters, because memory use fluctuates between garbage collections.
	for name, of := range map[string]func(resourceSample) float64{
		"the resident set": func(s resourceSample) float64 { return s.resident },
		"used_memory":      func(s resourceSample) float64 { return s.used },
	} {
		half, last := minOverSamples(samples[len(samples)/2:len(samples)*3/4], of), minOverSamples(samples[len(samples)*3/4:], of)
		check(last-half <= max(0.015*half, 2<<20), "%s went from %.1f to %.1f MB in the second half", name, half/1e6, last/1e6)
	}
	check(failures == 0, "%d client errors", failures)
	check(after.faults == 0, "%.0f panics, failed flushes, and connections refused or cut off by the server", after.faults)
	// Allow some slack: a flush may be running, or a connection closing, during either sample.
	check(after.goroutines <= before.goroutines+2, "%.0f goroutines before the load, %.0f after it", before.goroutines, after.goroutines)
	check(after.files <= before.files+4, "%.0f open files before the load, %.0f after it", before.files, after.files)
	return errors.Join(failed...)
}

func minOverSamples(samples []resourceSample, of func(resourceSample) float64) float64 {
	found := math.Inf(1)
	for _, s := range samples {
		found = min(found, of(s))
	}
	return found
}
