// go-control-plane with a snapshot for each node, for benches/load/src/bin/sidecars, which describes the commands. It does by
// hand what a tracked translator does: nodes share their messages, and a change keeps the other types of a snapshot.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"sync"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/v3"
	"google.golang.org/grpc"
)

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	check(err)
	directory := flag.String("tls", "", "require mutual TLS with the files in this directory")
	check(flag.CommandLine.Parse(os.Args[2:]))
	m := &mesh{cache: cache.NewSnapshotCache(true, byCluster{}, nil)}
	transport := grpc.NewServer(tlsOptions(*directory)...)
	discovery.RegisterAggregatedDiscoveryServiceServer(transport, server.NewServer(context.Background(), m.cache, nil))
	go func() { log.Fatal(transport.Serve(listener)) }()
	fmt.Println(listener.Addr())

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command string
		var first, second, third int
		// Only `load` has three numbers.
		_, _ = fmt.Sscan(lines.Text(), &command, &first, &second, &third)
		switch command {
		case "load":
			m.load(first, second, third)
		case "endpoints":
			m.changeEndpoints(first)
		case "routes":
			go m.changeRoutes(first)
		default:
			log.Fatal("unknown command: ", command)
		}
		fmt.Println("ok")
	}
}

type mesh struct {
	cache       cache.SnapshotCache
	assignments []types.Resource
	nodes       []node
}

type node struct {
	sync.Mutex
	resources [types.UnknownType]cache.Resources
}

func (m *mesh) load(nodes, endpoints, routes int) {
	var clusters []types.Resource
	for i := range services {
		revision := 0
		if i <= edited {
			revision = endpoints
		}
		clusters = append(clusters, makeService(i))
		m.assignments = append(m.assignments, makeAssignment(i, revision))
	}
	listeners := cache.NewResources("0", []types.Resource{makeListener()})
	m.nodes = make([]node, nodes)
	for n := range nodes {
		resources := &m.nodes[n].resources
		resources[types.Cluster] = cache.NewResources("0", selection(clusters, n))
		resources[types.Listener] = listeners
		resources[types.Endpoint] = cache.NewResources(fmt.Sprint(endpoints), selection(m.assignments, n))
		m.publish(n, types.Route, routes, makeRoutes(n, routes))
	}
}

func selection(all []types.Resource, node int) []types.Resource {
	var own []types.Resource
	for _, i := range servicesOf(node) {
		own = append(own, all[i])
	}
	return own
}

func (m *mesh) changeEndpoints(revision int) {
	m.assignments[edited] = makeAssignment(edited, revision)
	for n := range min(subscribers, len(m.nodes)) {
		m.publish(n, types.Endpoint, revision, selection(m.assignments, n)...)
	}
}

func (m *mesh) changeRoutes(revision int) {
	for n := range m.nodes {
		m.publish(n, types.Route, revision, makeRoutes(n, revision))
	}
}

// publish replaces one type of a node.
func (m *mesh) publish(n int, kind types.ResponseType, revision int, resources ...types.Resource) {
	node := &m.nodes[n]
	node.Lock()
	defer node.Unlock()
	node.resources[kind] = cache.NewResources(fmt.Sprint(revision), resources)
	check(m.cache.SetSnapshot(context.Background(), fmt.Sprint("g", n), &cache.Snapshot{Resources: node.resources}))
}
