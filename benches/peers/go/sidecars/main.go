// go-control-plane with a snapshot for each node, for benches/load/src/bin/sidecars.rs, which describes the commands. It does by
// hand what a tracked translator does: nodes share their messages, an index leads from a service to its nodes, and a change keeps
// the other types of a snapshot.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"os"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/v3"
	"google.golang.org/grpc"
)

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	m := &mesh{cache: cache.NewSnapshotCache(true, byCluster{}, nil)}
	transport := grpc.NewServer()
	discovery.RegisterAggregatedDiscoveryServiceServer(transport, server.NewServer(context.Background(), m.cache, nil))
	go func() { log.Fatal(transport.Serve(listener)) }()
	fmt.Println(listener.Addr())

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command string
		var first, second int
		if _, err := fmt.Sscan(lines.Text(), &command, &first, &second); err != nil {
			log.Fatal(err)
		}
		switch command {
		case "load":
			m.load(first, second)
		case "endpoints":
			m.changeEndpoints(first, second)
		default:
			log.Fatal("unknown command: ", command)
		}
		fmt.Println("ok")
	}
}

// byCluster puts nodes into the group of their cluster.
type byCluster struct{}

func (byCluster) ID(node *core.Node) string { return node.GetCluster() }

type mesh struct {
	cache       cache.SnapshotCache
	assignments []types.Resource
	// By node.
	clusters []cache.Resources
	// The nodes of each service.
	users [][]int
}

// servicesOf equals sidecar_services in benches/load/src/lib.rs.
func (m *mesh) servicesOf(node int) []int {
	services := []int{0}
	for step := range 99 {
		services = append(services, 1+(node*37+step)%(len(m.assignments)-1))
	}
	return services
}

func (m *mesh) load(nodes, services int) {
	var clusters []types.Resource
	for i := range services {
		clusters = append(clusters, makeCluster(i, 0))
		m.assignments = append(m.assignments, makeAssignment(i, 0))
	}
	m.users = make([][]int, services)
	for node := range nodes {
		var own []types.Resource
		for _, i := range m.servicesOf(node) {
			own = append(own, clusters[i])
			m.users[i] = append(m.users[i], node)
		}
		m.clusters = append(m.clusters, cache.NewResources("0", own))
		m.publish(node, 0)
	}
}

func (m *mesh) changeEndpoints(service, revision int) {
	m.assignments[service] = makeAssignment(service, revision)
	for _, node := range m.users[service] {
		m.publish(node, revision)
	}
}

func (m *mesh) publish(node, revision int) {
	var own []types.Resource
	for _, i := range m.servicesOf(node) {
		own = append(own, m.assignments[i])
	}
	var snapshot cache.Snapshot
	snapshot.Resources[types.Cluster] = m.clusters[node]
	snapshot.Resources[types.Endpoint] = cache.NewResources(fmt.Sprint(revision), own)
	if err := m.cache.SetSnapshot(context.Background(), fmt.Sprint("g", node), &snapshot); err != nil {
		log.Fatal(err)
	}
}
