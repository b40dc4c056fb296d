// go-control-plane with snapshots for each group, for benches/load/src/bin/sidecars, which describes the commands. It does by
// hand what a tracked translator does: groups share their messages and hashes, and a change publishes only its own types.
// With --plain, it serves the mesh without any tuning.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"

	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

func main() {
	directory := flag.String("tls", "", "require mutual TLS with the files in this directory")
	isGateway := flag.Bool("gateway", false, "each group has all services")
	hasVHDS := flag.Bool("vhds", false, "each virtual host of the gateway is a resource of its own")
	isPlain := flag.Bool("plain", false, "serve the mesh without tuning")
	peer.Check(flag.CommandLine.Parse(os.Args[2:]))
	m := mesh{cache: peer.NewSnapshots()}
	var f fleet = &m
	var served cache.Cache = m.cache
	g := gateway{mesh: &m, hasVHDS: *hasVHDS}
	switch {
	case *isGateway && *isPlain:
		log.Fatal("--plain only serves the mesh")
	case *isGateway:
		f = &g
	case *isPlain:
		snapshots := cache.NewSnapshotCache(false, peer.ByCluster{}, nil)
		f = &plainMesh{model: &m.model, cache: snapshots}
		served = snapshots
	}
	peer.Serve(os.Args[1], *directory, served)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command string
		var n [7]int
		// Only `load` has more than one number.
		_, _ = fmt.Sscan(lines.Text(), &command, &n[0], &n[1], &n[2], &n[3], &n[4], &n[5], &n[6])
		switch command {
		case "load":
			for first := 0; first < n[0]; first += n[1] {
				m.groups = append(m.groups, group{first, fmt.Sprint("g", first)})
			}
			m.serviceCount, m.endpointRevision, m.routeRevision = n[2], n[3], n[4]
			g.routeEdits, g.moves = n[5], n[6]
			f.load()
		case "endpoints":
			m.endpointRevision = n[0]
			f.changeEndpoints()
		case "routes":
			m.routeRevision = n[0]
			f.changeRoutes()
		case "route":
			g.routeEdits = n[0]
			g.editRoute()
		case "move":
			g.move(n[0], peer.Assignment(targetOfMove(n[0]), 0))
		case "move-to-empty":
			g.move(n[0], &endpoint.ClusterLoadAssignment{ClusterName: names[targetOfMove(n[0])]})
		case "fill":
			g.fill(n[0])
		case "add":
			f.addService()
		default:
			log.Fatal("unknown command: ", command)
		}
		fmt.Println("ok")
	}
}

// A fleet publishes the changes of a mesh or a gateway.
type fleet interface {
	load()
	changeEndpoints()
	changeRoutes()
	addService()
}

// The model is the state that the commands set.
type model struct {
	groups                          []group
	endpointRevision, routeRevision int
	serviceCount                    int
}

// groupsWithEdited returns the groups that have the edited service.
func (m *model) groupsWithEdited() []group {
	count := sort.Search(len(m.groups), func(i int) bool { return m.groups[i].number >= subscribers })
	return m.groups[:count]
}

type mesh struct {
	model
	cache *peer.Snapshots
	// The clusters of all services, including those that are added later.
	clusters *peer.Set
	// Sidecars subscribe to endpoints by name, so all groups share one set.
	endpoints *peer.Set
}

type group struct {
	// The number of its first sidecar.
	number int
	name   string
}

func (m *mesh) makeServices() {
	var clusters, assignments []types.Resource
	for i := range names {
		clusters = append(clusters, makeService(i))
		if i <= edited {
			assignments = append(assignments, peer.Assignment(i, m.endpointRevision))
		} else if i < m.serviceCount {
			assignments = append(assignments, peer.Assignment(i, 0))
		}
	}
	m.clusters, m.endpoints = peer.NewSet(resource.ClusterType, clusters...), peer.NewSet(resource.EndpointType, assignments...)
}

func (m *mesh) load() {
	m.makeServices()
	listeners, hosts := peer.NewSet(resource.ListenerType, makeListener()), makeHosts(m.routeRevision, m.serviceCount)
	each(m.groups, func(g group) {
		m.publishClusters(g)
		m.publishEndpoints(g)
		m.cache.Publish(g.name, "0", listeners)
		m.publishRoutes(g, hosts)
	})
}

func (m *mesh) changeEndpoints() {
	m.endpoints = m.endpoints.With(peer.NewSet(resource.EndpointType, peer.Assignment(edited, m.endpointRevision)))
	each(m.groupsWithEdited(), m.publishEndpoints)
}

func (m *mesh) changeRoutes() {
	// Endpoint edits do not wait for this change, so it works on a copy.
	go func(m mesh) {
		hosts := makeHosts(m.routeRevision, m.serviceCount)
		each(m.groups, func(g group) { m.publishRoutes(g, hosts) })
	}(*m)
}

func (m *mesh) addService() {
	added := m.serviceCount
	m.serviceCount++
	m.endpoints = m.endpoints.With(peer.NewSet(resource.EndpointType, peer.Assignment(added, 0)))
	hosts := makeHosts(m.routeRevision, m.serviceCount)
	each(m.groups, func(g group) {
		// The endpoints keep their SotW version, so they must exist before a sidecar subscribes to them.
		m.publishEndpoints(g)
		m.publishClusters(g)
		m.publishRoutes(g, hosts)
	})
}

func (m *mesh) publishClusters(g group) {
	own := make([]string, 0, 100+m.serviceCount-services)
	for _, i := range servicesOf(g.number, m.serviceCount) {
		own = append(own, names[i])
	}
	m.cache.Publish(g.name, strconv.Itoa(len(own)), m.clusters.Select(own))
}

func (m *mesh) publishEndpoints(g group) {
	m.cache.Publish(g.name, strconv.Itoa(m.endpointRevision), m.endpoints)
}

func (m *mesh) publishRoutes(g group, hosts []host) {
	own := servicesOf(g.number, m.serviceCount)
	m.cache.Publish(g.name, fmt.Sprint(m.routeRevision, ".", len(own)), makeRoutes(own, hosts))
}

func each(groups []group, publish func(group)) {
	peer.InParallel(len(groups), func(i int) { publish(groups[i]) })
}
