# What the user of `ticketcd --backend kubernetes` needs in the namespace of a run. The pods themselves get no token.
#
#   kubectl apply -n NAMESPACE -f deploy/kubernetes/role.yaml
#   kubectl create rolebinding ticketcd -n NAMESPACE --role ticketcd --user USER
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ticketcd
rules:
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [create, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, get, list]
  # kubectl tries WebSockets first, which need `get`.
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [create, get]
  # To say why a pod was not created or does not start.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
---
# In addition, for `--allow delete-pod`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ticketcd-delete-pod
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  # To verify that a deleted member will come back.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims, services]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list]
