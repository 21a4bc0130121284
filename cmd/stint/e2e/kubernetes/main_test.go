//go:build kubernetes

// Package kubernetes runs the Helm chart in the cluster that KUBE_CONTEXT names, under load through the Service.
// Run it with "make test-kubernetes"; docs/internals/testing.md describes it.
//
// Each test makes its own namespaces and touches nothing else. Its subtests share one installation, and each can run alone.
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

	// oldRelease is the release whose installations must upgrade.
	oldRelease = "4ffeba1"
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
