package main

import (
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"path/filepath"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func tlsOptions(directory string) []grpc.ServerOption {
	if directory == "" {
		return nil
	}
	own, err := tls.LoadX509KeyPair(filepath.Join(directory, "server.pem"), filepath.Join(directory, "server.key"))
	check(err)
	authority, err := os.ReadFile(filepath.Join(directory, "ca.pem"))
	check(err)
	config := &tls.Config{Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	config.ClientCAs.AppendCertsFromPEM(authority)
	return []grpc.ServerOption{grpc.Creds(credentials.NewTLS(config))}
}

// byCluster puts nodes into the group of their cluster.
type byCluster struct{}

func (byCluster) ID(node *core.Node) string { return node.GetCluster() }
