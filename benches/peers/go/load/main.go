// go-control-plane with its default settings, for the measurements in benches/load. The commands are described in
// benches/load/src/server.rs.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"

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
	isLinear := flag.Bool("linear", false, "use a LinearCache for each group and type")
	directory := flag.String("tls", "", "require mutual TLS with the files in this directory")
	check(flag.CommandLine.Parse(os.Args[2:]))
	p := &plane{cache: cache.NewSnapshotCache(true, byCluster{}, nil)}
	var served cache.Cache = p.cache
	var commands commander = p
	if *isLinear {
		l := newLinear()
		served, commands = l.mux, l
	}
	transport := grpc.NewServer(tlsOptions(*directory)...)
	discovery.RegisterAggregatedDiscoveryServiceServer(transport, server.NewServer(context.Background(), served, nil))
	go func() { log.Fatal(transport.Serve(listener)) }()
	fmt.Println(listener.Addr())

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command string
		var first, second int
		// Only `load` has a second number.
		_, _ = fmt.Sscan(lines.Text(), &command, &first, &second)
		switch command {
		case "load":
			commands.load(first, second)
		case "cluster":
			go commands.change(first)
		case "endpoints":
			commands.changeEndpoints(first)
		case "bystander":
			p.publish("bystander", first, []types.Resource{makeCluster(0, first)})
		default:
			log.Fatal("unknown command: ", command)
		}
	}
}

type commander interface {
	load(groups, size int)
	change(revision int)
	changeEndpoints(revision int)
}

type plane struct {
	cache cache.SnapshotCache
	// The clusters of each group.
	groups [][]types.Resource
	// The endpoints, which all groups share.
	assignments []types.Resource
}

func (p *plane) load(groups, size int) {
	p.groups = make([][]types.Resource, groups)
	for g := range groups {
		for i := range size {
			p.groups[g] = append(p.groups[g], makeCluster(i, 0))
		}
		p.publish(fmt.Sprint("g", g), 0, p.groups[g])
	}
	fmt.Println("ok")
}

func (p *plane) change(revision int) {
	for g, clusters := range p.groups {
		at := revision * 7919 % len(clusters)
		clusters[at] = makeCluster(at, revision)
		p.publish(fmt.Sprint("g", g), revision, clusters)
	}
	fmt.Println("ok")
}

// changeEndpoints keeps the version of the clusters, so that they are not sent again.
func (p *plane) changeEndpoints(revision int) {
	for i := len(p.assignments); i < len(p.groups[0]); i++ {
		p.assignments = append(p.assignments, makeAssignment(i, 0))
	}
	at := revision * 7919 % len(p.assignments)
	p.assignments[at] = makeAssignment(at, revision)
	for g := range p.groups {
		group := fmt.Sprint("g", g)
		previous, err := p.cache.GetSnapshot(group)
		if err != nil {
			log.Fatal(err)
		}
		snapshot := cache.Snapshot{Resources: previous.(*cache.Snapshot).Resources}
		snapshot.Resources[types.Endpoint] = cache.NewResources(fmt.Sprint(revision), p.assignments)
		if err := p.cache.SetSnapshot(context.Background(), group, &snapshot); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println("ok")
}

func (p *plane) publish(group string, revision int, clusters []types.Resource) {
	var snapshot cache.Snapshot
	snapshot.Resources[types.Cluster] = cache.NewResources(fmt.Sprint(revision), clusters)
	if err := p.cache.SetSnapshot(context.Background(), group, &snapshot); err != nil {
		log.Fatal(err)
	}
}
