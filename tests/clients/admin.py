"""The login and the admin pages of a new Django project. `manage.py shell` runs this."""

from django.contrib.auth.models import Group, Permission, User
from django.test import Client

ada = User.objects.create_superuser("ada", password="first")
browser = Client(SERVER_NAME="localhost")
for password, status in [("wrong", 200), ("first", 302)]:
    answer = browser.post("/admin/login/", {"username": "ada", "password": password})
    assert answer.status_code == status

rights = list(Permission.objects.values_list("id", flat=True))
browser.post("/admin/auth/group/add/", {"name": "Editors", "permissions": rights})
group = Group.objects.get()
ada.groups.add(group)
assert group.permissions.count() == len(rights) > 0
for page in ["", "auth/group/?q=EDIT", "auth/user/", f"auth/user/{ada.id}/change/"]:
    assert b"Editors" in browser.get("/admin/" + page).content, page

browser.post(f"/admin/auth/group/{group.id}/delete/", {"post": "yes"})
assert not ada.groups.exists()
