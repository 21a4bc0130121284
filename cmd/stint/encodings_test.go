package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/rules"
)

const (
	savedPolicies = "# café\npolicies:\n  api:\n    token-bucket: {capacity: 5, rate: 10/s}\n"
	savedRules    = "rules:\n  - name: r\n    match: {path: /café}\n    key: ip\n    limit: 5 10/s\n"
	savedEnvoy    = "domain: shop\ndescriptors:\n  - key: user\n    value: café\n    rate_limit: {unit: day, requests_per_unit: 10}\n"
)

func toUTF16(text string, order binary.ByteOrder) string {
	data, _ := binary.Append(nil, order, utf16.Encode([]rune(text)))
	return string(data)
}

// savedFile is a text as an editor or a shell saves it.
type savedFile struct {
	form, content string
	cause         string // part of the error, or "" if the file is valid
}

const windows1252 = "Windows-1252"

// savedForms returns the forms of a text whose only character outside ASCII is é.
func savedForms(text string) []savedFile {
	const hasNUL = "UTF-16 without a byte order mark: save it as UTF-8"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	little, big := toUTF16("\ufeff"+crlf, binary.LittleEndian), toUTF16("\ufeff"+text, binary.BigEndian)
	return []savedFile{
		{"UTF-8", text, ""},
		{"UTF-8 with a BOM", "\ufeff" + text, ""},
		{"CRLF", crlf, ""},
		{"UTF-16LE", little, ""},
		{"UTF-16BE", big, ""},
		{"UTF-16LE without a BOM", little[2:], hasNUL},
		{"UTF-16BE without a BOM", big[2:], hasNUL},
		{"truncated UTF-16LE", little[:len(little)-5], "truncated within a UTF-16 character"},
		{"truncated UTF-16BE", big[:len(big)-1], "truncated within a UTF-16 character"},
		{windows1252, strings.ReplaceAll(crlf, "é", "\xe9"), "not UTF-8: save the file as UTF-8"},
	}
}

// callWith starts a server, and returns the output of stint call.
func callWith(t *testing.T, c embedded.Config, args ...string) (string, error) {
	c.Addrs, c.Durability, c.Logger = []string{"127.0.0.1:0"}, embedded.DurabilityNone, slog.New(slog.DiscardHandler)
	s, err := embedded.Start(t.Context(), c)
	if err != nil {
		return "", err
	}
	_, out, errs := piped("", []string{"STINT_ADDR=" + s.Addrs().Redis[0].String()}, append([]string{"call"}, args...)...)
	return out + errs, s.Shutdown(t.Context())
}

func digestOf(p *rules.Parsed, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return p.Digest, nil
}

func TestFilesAreReadAsSavedOrRejectedWithTheCause(t *testing.T) {
	for name, format := range map[string]struct {
		text, want string
		read       func(path string) (string, error)
	}{
		// Nodes compare digests to find the files of the majority. These are the digests that stint 0.9 computes.
		"policies": {savedPolicies, "56bf44d78ac5349e103072a44399f134b1c00ae95cc7c251818ac35592be9b73", func(path string) (string, error) {
			files, _, err := rules.ReadFiles(path, false)
			if err != nil {
				return "", err
			}
			return digestOf(rules.Parse("policies", files))
		}},
		"rules": {savedRules, "7963e57d16e6b7e59a0d0a6267db701bbdaf3ae53bb00031cb7789564b1adb2d", func(path string) (string, error) {
			files, _, err := rules.ReadFiles(path, false)
			if err != nil {
				return "", err
			}
			return digestOf(rules.Parse("rules", files))
		}},
		"Envoy rules": {savedEnvoy, "b51823a616b984a20d73a81e003fa1603bc4d6c88a749dc4d6bda5c6e0377eb9", func(path string) (string, error) {
			files, _, err := rules.ReadFiles(path, false)
			if err != nil {
				return "", err
			}
			return digestOf(rules.Parse("envoy-rules", files))
		}},
		"users": {"user app on +@all >café\n", "PONG\n", func(path string) (string, error) {
			return callWith(t, embedded.Config{ACLFile: path}, "--user", "app", "--requirepass", "café", "PING")
		}},
		"configuration": {"max-clients: 5\ndir: café\n", "café 5", func(path string) (string, error) {
			c, err := parse(t, nil, "--config", path)
			if err != nil {
				return "", err
			}
			return fmt.Sprint(c.Dir, " ", c.MaxClients), nil
		}},
		"password": {"café\n", "PONG\n", func(path string) (string, error) {
			password := "café"
			if data, _ := os.ReadFile(path); string(data) == "caf\xe9\r\n" {
				password = "caf\xe9"
			}
			return callWith(t, embedded.Config{PasswordFile: path}, "--requirepass", password, "PING")
		}},
	} {
		for _, saved := range savedForms(format.text) {
			if name == "password" && saved.form == windows1252 {
				saved.cause = "" // a password is bytes, which reach the comparison unchanged
			}
			path := file(t, "saved", saved.content)
			got, err := format.read(path)
			switch {
			case saved.cause == "" && (err != nil || got != format.want):
				t.Errorf("%s in %s: got %q, %v, want %q", name, saved.form, got, err, format.want)
			case saved.cause != "" && (err == nil || !strings.Contains(err.Error(), saved.cause) || !strings.Contains(err.Error(), path)):
				t.Errorf("%s in %s: got %q, %v, want an error with the path and %q", name, saved.form, got, err, saved.cause)
			}
		}
	}
}

// Files reach a revision from a path, from the standard input, and as an argument of REVISION.
func TestSavedFilesAreCheckedAndApplied(t *testing.T) {
	environ := []string{"STINT_ADDR=" + serveAlone(t, embedded.Config{Durability: embedded.DurabilityNone}).Addrs().Redis[0].String()}
	for kind, text := range map[string]string{"policies": savedPolicies, "rules": savedRules, "envoy-rules": savedEnvoy} {
		for _, saved := range savedForms(text) {
			path := file(t, "saved.yaml", saved.content)
			for _, args := range [][]string{{"check", path}, {"apply", path}, {"apply", "-"}, {"call", "REVISION", "APPLY", "FILE", kind, "f", saved.content}} {
				code, out, errs := piped(saved.content, environ, args...)
				if (code == cli.ExitOK) != (saved.cause == "") || !strings.Contains(out+errs, saved.cause) {
					t.Errorf("%.12q of %s in %s: exit code %d, %s%s", args, kind, saved.form, code, out, errs)
				}
			}
		}
	}
}

func TestReloadOfAFileWithANULKeepsTheOldContent(t *testing.T) {
	c := embedded.Config{Durability: embedded.DurabilityNone, PoliciesFile: file(t, "p.yaml", savedPolicies), PasswordFile: file(t, "password", "old\n")}
	s := serveAlone(t, c)
	err := errors.Join(
		os.WriteFile(c.PoliciesFile, []byte(toUTF16(strings.Replace(savedPolicies, "api", "other", 1), binary.LittleEndian)), 0o600),
		os.WriteFile(c.PasswordFile, []byte(toUTF16("new\n", binary.LittleEndian)), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	err = s.Reload(t.Context())
	for _, path := range []string{c.PoliciesFile, c.PasswordFile} {
		if !strings.Contains(fmt.Sprint(err), path+": the file has a NUL byte") {
			t.Errorf("the error lacks the cause for %s: %v", path, err)
		}
	}
	wantTool(t, cli.ExitOK, []string{"call", "--addr", s.Addrs().Redis[0].String(), "--requirepass", "old", "POLICY", "GET", "api"}, "token-bucket")
}
