#include "kube/names.h"

#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace kube {
namespace {

TEST(ParseKey, NamesObjectsAsKubectlDoesAndBack) {
  const std::pair<const char*, const char*> cases[] = {
      {"/registry/deployments/shop/web", "deployment/web -n shop"},
      {"/registry/minions/a", "node/a"},
      {"/registry/services/specs/shop/web", "service/web -n shop"},
      {"/registry/services/endpoints/shop/web", "endpoints/web -n shop"},
      {"/registry/controllers/shop/web", "replicationcontroller/web -n shop"},
      {"/registry/ingress/shop/web", "ingress/web -n shop"},
      {"/registry/clusterroles/system:node", "clusterrole/system:node"},
      {"/registry/apiextensions.k8s.io/customresourcedefinitions/as.b.io",
       "customresourcedefinition/as.b.io"},
      {"/registry/b.io/as/shop/x", "as.b.io/x -n shop"},
      {"/registry/b.io/as/x", "as.b.io/x"},
      {"/registry/gadgets/shop/x", "gadgets/x -n shop"}};
  for (const auto& [etcd_key, name] : cases) {
    const ObjectKey key = ParseKey(etcd_key).value_or(ObjectKey());
    EXPECT_EQ(DisplayName(key), name);
    EXPECT_EQ(EtcdKey(key), etcd_key);
  }
}

TEST(ParseKey, PassesOverOtherKeys) {
  for (const char* key : {"", "compact_rev_key", "/registry", "/registry/health", "/registry/pods/",
                          "/registry/ranges/serviceips", "/registry/masterleases/10.0.0.1",
                          "/registry2/pods/a/b", "/registry/pods/a/b/c", "/registry/pods//b"}) {
    EXPECT_FALSE(ParseKey(key).has_value()) << key;
  }
  EXPECT_TRUE(ParseKey("/kubernetes.io/pods/a/b", "/kubernetes.io").has_value());
}

TEST(FindResource, TakesEverySpellingOfKubectl) {
  for (const char* typed : {"deploy", "Deployment", "deployments.apps", "deployments.v1.apps"}) {
    ASSERT_OK_AND_ASSIGN(const Resource resource, FindResource(typed, {}));
    EXPECT_EQ(resource.plural, "deployments");
  }
  EXPECT_THAT(FindResource("deploy.batch", {}), base::StatusIs(absl::StatusCode::kNotFound));
}

TEST(FindResource, NeedsTheGroupWhereCustomResourcesCollide) {
  const std::vector<Resource> custom = {{.group = "a.io", .plural = "certs", .kind = "Cert"},
                                        {.group = "b.io", .plural = "certs", .kind = "Cert"},
                                        {.group = "b.io", .plural = "services", .kind = "Service"}};
  EXPECT_THAT(FindResource("cert", custom),
              base::StatusIs(absl::StatusCode::kInvalidArgument,
                             testing::HasSubstr("certs.a.io or certs.b.io")));
  EXPECT_EQ(FindResource("cert.b.io", custom)->group, "b.io");
  EXPECT_EQ(FindResource("service", custom)->group, "");
  EXPECT_EQ(FindResource("service.b.io", custom)->group, "b.io");
}

TEST(CountOf, UsesThePluralOfTheKind) {
  EXPECT_EQ(CountOf(1, "apps", "deployments"), "1 Deployment");
  EXPECT_EQ(CountOf(2, "networking.k8s.io", "networkpolicies"), "2 NetworkPolicies");
  EXPECT_EQ(CountOf(2, "", "endpoints"), "2 Endpoints");
}

}  // namespace
}  // namespace kube
