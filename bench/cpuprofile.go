package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

// module is the prefix of stint's function names in a profile.
const module = "github.com/stint-dev/stint/"

// withPprof returns a copy of s in which every node serves pprof.
func (s deployment) withPprof() deployment {
	plain := s.args
	s.args = func(i int, addrs []string) []string {
		return append(plain(i, addrs), "--pprof-addr", addrs[3*s.nodes+i])
	}
	return s
}

// profileCPU records a CPU profile for d, rounded down to whole seconds (at least one). The node must serve pprof;
// see withPprof.
func (p *process) profileCPU(ctx context.Context, d time.Duration) (*profile.Profile, error) {
	data, err := httpGet(ctx, fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", p.flagValue("--pprof-addr"), max(1, d/time.Second)))
	if err != nil {
		return nil, err
	}
	return profile.ParseData(data)
}

func httpGet(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	if reply.StatusCode != http.StatusOK {
		err = errors.Join(err, fmt.Errorf("%s: %s", url, reply.Status))
	}
	return body, err
}

// countSamples counts the samples that have one of the functions anywhere in their stack. A name that ends with a dot
// stands for all methods of a type, or for a whole package.
func countSamples(p *profile.Profile, functions ...string) (n int64) {
	matchesLine := func(l profile.Line) bool {
		return slices.ContainsFunc(functions, func(name string) bool {
			return l.Function.Name == name || (strings.HasSuffix(name, ".") && strings.HasPrefix(l.Function.Name, name))
		})
	}
	matchesLocation := func(l *profile.Location) bool { return slices.ContainsFunc(l.Line, matchesLine) } // a location has one Line per inlined call
	for _, s := range p.Sample {
		if slices.ContainsFunc(s.Location, matchesLocation) {
			n += s.Value[0]
		}
	}
	return n
}

func countAllSamples(p *profile.Profile) (n int64) {
	for _, s := range p.Sample {
		n += s.Value[0]
	}
	return n
}

// requireSamples fails if any of the functions has no samples. Otherwise a renamed function would appear to cost
// nothing.
func requireSamples(p *profile.Profile, functions ...string) error {
	for _, name := range functions {
		if countSamples(p, name) == 0 {
			return fmt.Errorf("none of the profile's %d samples is in %s (if the function was renamed, update its name in package bench)", countAllSamples(p), name)
		}
	}
	return nil
}
