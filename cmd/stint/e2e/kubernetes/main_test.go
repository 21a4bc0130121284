//go:build kubernetes

// Package kubernetes runs the Helm chart in the cluster that KUBE_CONTEXT names, under load through the Service.
// Run it with "make test-kubernetes"; CONTRIBUTING.md says what that needs.
//
// Each test makes its own namespaces and touches nothing else. Its subtests share one installation, and each can run alone.
//
// A failure prints the pods, the events and the ends of the logs, and -keep leaves its namespace for you to inspect.
// The cluster of .ci/kubernetes accepts a NetworkPolicy without enforcing it.
//
// The client runs in a pod and sends 60 requests a second, half of them on new connections. Each of its callers has a
// key of its own, and checks every reply:
//
//   - No unit is lost or doubled. Half of the callers retry with request IDs, so their counts must be exact.
//   - No request passes the limit. Every second request is for a spent limit, which an outage with fail=open would
//     allow.
//   - A planned operation causes no error but closed connections. While the only pod of a release restarts, connections
//     may also fail to open.
package kubernetes

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

var (
	kubeContext = os.Getenv("KUBE_CONTEXT")
	builder     = os.Getenv("KUBE_BUILDER")

	chart = flag.String("chart", filepath.Join(root, chartPath), "the chart to test")
	image = flag.String("image", "", "an image that the cluster has, to test in place of the working tree's")
	keep  = flag.Bool("keep", false, "keep the namespaces of failed tests")

	clientImage, oldChart string
)

const (
	root      = "../../../.."
	chartPath = "cmd/stint/package/helm"

	// oldRelease is the release whose installations must upgrade: 0.10.
	oldRelease = "f0b016e2"
	oldImage   = "localhost/stint:" + oldRelease
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := prepareAndRun(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func prepareAndRun(m *testing.M) error {
	if kubeContext == "" || builder == "" {
		return errors.New("KUBE_CONTEXT and KUBE_BUILDER must be set: run make test-kubernetes KUBE_CONTEXT=kind-stint")
	}
	if _, err := run(nil, "kubectl", "--context", kubeContext, "get", "--raw", "/readyz"); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "stint-kubernetes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := buildImages(dir); err != nil {
		return err
	}
	m.Run()
	return nil
}
