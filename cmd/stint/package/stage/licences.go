package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// licenceFile matches the names of the licence and notice files that must be distributed with a module's code.
var licenceFile = regexp.MustCompile(`^(?i:licen[cs]e|copying|notice|patents)([._-].*)?$`)

// collectLicences returns the licence texts of everything linked into the binaries for targets: Go's runtime and
// library, and each module that the server imports. All of these licences require their text to ship with the
// binary.
func collectLicences(targets []string) ([]byte, error) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	var b bytes.Buffer
	b.WriteString("stint is published under the licence in LICENSE. The binary contains the following\nas well, under theirs.\n")
	if err := appendLicences(&b, "The Go runtime and standard library, "+runtime.Version(), strings.TrimSpace(string(goroot))); err != nil {
		return nil, err
	}
	dirs := map[string]string{} // by module and version
	for _, target := range targets {
		system, arch, _ := strings.Cut(target, "/")
		cmd := exec.Command("go", "list", "-pgo=off", "-buildvcs=false", "-deps", "-f",
			"{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}", "./cmd/stint")
		cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch), os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("list the modules of %s: %w", target, err)
		}
		for line := range strings.Lines(string(out)) {
			if module, dir, ok := strings.Cut(strings.TrimSpace(line), "\t"); ok {
				dirs[module] = dir
			}
		}
	}
	for _, module := range slices.Sorted(maps.Keys(dirs)) {
		if err := appendLicences(&b, module, dirs[module]); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// appendLicences appends each licence file in dir under a heading. A directory without a licence file is an error,
// because its code may not be redistributable.
func appendLicences(b *bytes.Buffer, component, dir string) error {
	list, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("look for the licence of %s: %w", component, err)
	}
	list = slices.DeleteFunc(list, func(e os.DirEntry) bool {
		return e.IsDir() || strings.HasSuffix(e.Name(), ".go") || !licenceFile.MatchString(e.Name())
	})
	if len(list) == 0 {
		return fmt.Errorf("%s has no licence file in %s: find out under which terms it may be redistributed", component, dir)
	}
	for _, e := range list {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return fmt.Errorf("read the licence of %s: %w", component, err)
		}
		title := component + " (" + e.Name() + ")"
		fmt.Fprintf(b, "\n%s\n%s\n%s\n\n%s\n", strings.Repeat("=", 80), title, strings.Repeat("=", 80), bytes.TrimSpace(bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))))
	}
	return nil
}
