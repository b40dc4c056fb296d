package main

import (
	"context"
	"fmt"

	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

// plainMesh is the mesh without tuning: one SnapshotCache, and a new snapshot for each group that a change affects.
type plainMesh struct {
	*model
	cache cache.SnapshotCache
	// The endpoints of the common service only change with load.
	commonRevision int
}

func (p *plainMesh) load() {
	p.commonRevision = p.endpointRevision
	p.publish(p.groups)
}

func (p *plainMesh) changeEndpoints() {
	p.publish(p.groupsWithEdited())
}

func (p *plainMesh) changeRoutes() {
	p.publish(p.groups)
}

func (p *plainMesh) addService() {
	p.serviceCount++
	p.publish(p.groups)
}

// publish builds the messages of each service once, and the snapshots of the groups from them.
func (p *plainMesh) publish(groups []group) {
	revisions := map[int]int{common: p.commonRevision, edited: p.endpointRevision}
	var clusters, assignments []types.Resource
	var hosts []*route.VirtualHost
	for i := range p.serviceCount {
		clusters = append(clusters, makeService(i))
		assignments = append(assignments, peer.Assignment(i, revisions[i]))
		hosts = append(hosts, makeHost(i, i, p.routeRevision))
	}
	listeners := []types.Resource{makeListener()}
	// A counter would repeat its versions after a restart, and SotW clients would then miss changes.
	version := fmt.Sprint(p.endpointRevision, ".", p.routeRevision, ".", p.serviceCount)

	for _, g := range groups {
		own := servicesOf(g.number, p.serviceCount)
		routes := &route.RouteConfiguration{Name: "routes", VirtualHosts: pick(hosts, own)}
		snapshot := peer.Must(cache.NewSnapshot(version, map[resource.Type][]types.Resource{
			resource.ClusterType:  pick(clusters, own),
			resource.EndpointType: pick(assignments, own),
			resource.ListenerType: listeners,
			resource.RouteType:    {routes},
		}))
		peer.Check(snapshot.Consistent())
		peer.Check(p.cache.SetSnapshot(context.Background(), g.name, snapshot))
	}
}

func pick[T any](all []T, indexes []int) []T {
	picked := make([]T, len(indexes))
	for at, i := range indexes {
		picked[at] = all[i]
	}
	return picked
}
