# Optional. It lets the summary show the zones of the nodes.
#
#   kubectl apply -f read-nodes.yaml
#   kubectl create clusterrolebinding ticketcd-read-nodes --clusterrole ticketcd-read-nodes --user USER
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ticketcd-read-nodes
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
