package main

// The same mesh as in benches/load/src/mesh.rs.

import (
	"crypto/sha256"
	"encoding/hex"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"portolan-peer/internal/peer"
)

const (
	services    = 2000
	maxAdded    = 20
	moved       = 2
	maxMoves    = 40
	common      = 0
	routeEdit   = 100_000
	edited      = 1
	subscribers = 1000
	others      = services - 3
)

var names = func() (all []string) {
	for i := range services + maxAdded + maxMoves {
		all = append(all, peer.Name(i))
	}
	return all
}()

// servicesOf returns the services of a group in a mesh with count services.
func servicesOf(group, count int) []int {
	own := append(make([]int, 0, 100+count-services), 0, edited)
	if group >= subscribers {
		own[1]++
	}
	for step := range 98 {
		own = append(own, 3+(group*37+step*(1+group/others))%others)
	}
	for added := services; added < count; added++ {
		own = append(own, added)
	}
	return own
}

func makeService(i int) types.Resource {
	service := peer.Cluster(i, 0)
	service.HealthChecks = nil
	return service
}

// host is the virtual host of a service, which all groups share.
type host struct {
	// message consists of encoded bytes, as in peer.Encode.
	message *route.VirtualHost
	// field is its encoding in a route configuration.
	field []byte
}

func makeHosts(revision, count int) []host {
	hosts := make([]host, count)
	for i := range hosts {
		hosts[i] = encodeHost(makeHost(i, i, revision))
	}
	return hosts
}

func makeHost(i, cluster, revision int) *route.VirtualHost {
	service := names[i]
	return &route.VirtualHost{
		Name: service, Domains: []string{service},
		Routes: []*route.Route{{
			Match: &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{Prefix: "/"}},
			Action: &route.Route_Route{Route: &route.RouteAction{
				ClusterSpecifier: &route.RouteAction_Cluster{Cluster: names[cluster]}, Timeout: peer.Seconds(15 + revision),
			}},
		}},
	}
}

func encodeHost(plain *route.VirtualHost) host {
	message := &route.VirtualHost{}
	message.ProtoReflect().SetUnknown(marshal(plain))
	return host{message, marshal(&route.RouteConfiguration{VirtualHosts: []*route.VirtualHost{message}})}
}

// makeRoutes computes the same hash as the library, without encoding the route configuration.
func makeRoutes(own []int, hosts []host) *peer.Set {
	routes, hash := &route.RouteConfiguration{Name: "routes"}, sha256.New()
	hash.Write(marshal(routes))
	routes.VirtualHosts = make([]*route.VirtualHost, len(own))
	for at, i := range own {
		routes.VirtualHosts[at] = hosts[i].message
		hash.Write(hosts[i].field)
	}
	return peer.Single(resource.RouteType, routes, hex.EncodeToString(hash.Sum(nil)))
}

func marshal(message proto.Message) []byte {
	body, err := proto.Marshal(message)
	peer.Check(err)
	return body
}

func pack(message proto.Message) *anypb.Any {
	packed, err := anypb.New(message)
	peer.Check(err)
	return packed
}

var ads = &core.ConfigSource{
	ResourceApiVersion:    core.ApiVersion_V3,
	ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}},
}

func makeListener() types.Resource {
	manager := &hcm.HttpConnectionManager{
		StatPrefix:     "outbound",
		RouteSpecifier: &hcm.HttpConnectionManager_Rds{Rds: &hcm.Rds{ConfigSource: ads, RouteConfigName: "routes"}},
		HttpFilters: []*hcm.HttpFilter{{
			Name: "envoy.filters.http.router", ConfigType: &hcm.HttpFilter_TypedConfig{TypedConfig: pack(&router.Router{})},
		}},
	}
	return &listener.Listener{
		Name: "outbound",
		Address: &core.Address{Address: &core.Address_SocketAddress{SocketAddress: &core.SocketAddress{
			Address: "127.0.0.1", PortSpecifier: &core.SocketAddress_PortValue{},
		}}},
		FilterChains: []*listener.FilterChain{{Filters: []*listener.Filter{{
			Name:       "envoy.filters.network.http_connection_manager",
			ConfigType: &listener.Filter_TypedConfig{TypedConfig: pack(manager)},
		}}}},
	}
}
