package main

import (
	"strings"
	"testing"
)

func TestServerThatDoesNotStartIsAnErrorWithItsWords(t *testing.T) {
	_, err := startProcess(t.Context(), t.TempDir(), "127.0.0.1:1", []string{"sh", "-c", "echo no mood today; exit 3"})
	if err == nil || !strings.Contains(err.Error(), "no mood today") {
		t.Fatal(err)
	}
}
