# berth: activates the container's environment after .bashrc.
[ ! -r ~/.bashrc ] || . ~/.bashrc
. /.berth/activate/once.sh
